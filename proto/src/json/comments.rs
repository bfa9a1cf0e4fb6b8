//! Removes the comments that people write into JSON files. RocketMQ's reader skips them too.

/// Every line keeps its number, for errors. A comment that is never closed stays, so that the parser names its place.
pub fn without_comments(text: &str) -> String {
    let (mut kept, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(first) = rest.chars().next() {
        let comment = comment_length(rest);
        let length = match first {
            '"' | '\'' => string_length(rest, first),
            _ => comment.unwrap_or(first.len_utf8()),
        };
        let (part, after) = rest.split_at(length);
        match comment {
            Some(_) => kept.extend(part.chars().map(|it| if it == '\n' { it } else { ' ' })),
            None => kept.push_str(part),
        }
        rest = after;
    }
    kept
}

/// `None` unless `text` begins with a comment.
fn comment_length(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'#', ..] | [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => text[2..].find("*/").map(|inside| inside + "/**/".len()),
        _ => None,
    }
}

/// `text` begins with `quote`.
fn string_length(text: &str, quote: char) -> usize {
    let mut chars = text.char_indices().skip(1);
    while let Some((at, char)) = chars.next() {
        if char == quote {
            return at + 1;
        }
        if char == '\\' {
            chars.next();
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_go_and_strings_and_lines_stay() {
        let text = "// it's\n{\"a\": \"http://x#\\\"/*\", /* 中\n\"b\": 1 */ 'c': '//' # end\n}";
        let kept = without_comments(text);
        assert_eq!(kept.split_whitespace().collect::<String>(), r#"{"a":"http://x#\"/*",'c':'//'}"#);
        assert_eq!(kept.lines().count(), text.lines().count());
        assert_eq!(without_comments("{/*/ \"open"), "{/*/ \"open");
    }
}
