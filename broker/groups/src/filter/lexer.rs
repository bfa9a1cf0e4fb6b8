//! Splits an SQL92 expression into words, literals and symbols.

use super::FilterError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Keyword(Keyword),
    /// The name of a property.
    Name(&'a str),
    /// A string without its quotes.
    Text(String),
    /// Digits only.
    Integer(&'a str),
    /// A number with a decimal point or an exponent.
    Decimal(&'a str),
    /// `=`, `<>`, `<`, `<=`, `>`, `>=`, `+`, `-`, `(`, `)` or `,`.
    Symbol(&'static str),
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyword {
    Not,
    And,
    Or,
    Between,
    In,
    True,
    False,
    Null,
    Is,
    Contains,
    StartsWith,
    EndsWith,
}

const KEYWORDS: [(&str, Keyword); 12] = [
    ("NOT", Keyword::Not),
    ("AND", Keyword::And),
    ("OR", Keyword::Or),
    ("BETWEEN", Keyword::Between),
    ("IN", Keyword::In),
    ("TRUE", Keyword::True),
    ("FALSE", Keyword::False),
    ("NULL", Keyword::Null),
    ("IS", Keyword::Is),
    ("CONTAINS", Keyword::Contains),
    ("STARTSWITH", Keyword::StartsWith),
    ("ENDSWITH", Keyword::EndsWith),
];

/// Longer symbols come first, because the first that fits is taken.
const SYMBOLS: [&str; 11] = ["<>", "<=", ">=", "=", "<", ">", "+", "-", "(", ")", ","];

pub(super) struct Lexer<'a> {
    expression: &'a str,
    /// Everything before this byte is read.
    at: usize,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(expression: &'a str) -> Lexer<'a> {
        Lexer { expression, at: 0 }
    }

    /// The next token, and the byte at which it begins.
    pub(super) fn next(&mut self) -> Result<(usize, Token<'a>), FilterError> {
        self.skip_blanks()?;
        let (at, rest) = (self.at, self.rest());
        let (length, token) = match rest.chars().next() {
            None => (0, Token::End),
            Some('\'') => text(rest).ok_or_else(|| self.error(at, "the string has no end: want `'`"))?,
            Some('0'..='9' | '.') => number(rest).ok_or_else(|| self.error(at, "want a digit after the point"))?,
            Some(first) if is_in_name(first) => word(rest),
            Some(other) => symbol(rest).ok_or_else(|| self.error(at, advice(other)))?,
        };
        self.at += length;
        Ok((at, token))
    }

    pub(super) fn error(&self, at: usize, why: impl Into<String>) -> FilterError {
        FilterError::new(self.expression, at, why)
    }

    fn rest(&self) -> &'a str {
        &self.expression[self.at..]
    }

    /// Skips white space and comments: from `--` to the end of the line, and from `/*` to `*/`.
    fn skip_blanks(&mut self) -> Result<(), FilterError> {
        loop {
            let rest = self.rest();
            let skipped = if rest.starts_with("--") {
                rest.find(['\n', '\r']).unwrap_or(rest.len())
            } else if let Some(comment) = rest.strip_prefix("/*") {
                let end = comment.find("*/").ok_or_else(|| self.error(self.at, "the comment has no end: want `*/`"))?;
                end + 4
            } else {
                rest.find(|it| !matches!(it, ' ' | '\t' | '\n' | '\r' | '\u{c}')).unwrap_or(rest.len())
            };
            if skipped == 0 {
                return Ok(());
            }
            self.at += skipped;
        }
    }
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$')
}

/// A string from its quote on, with its length. Two quotes stand for one. `None` if it has no end.
fn text<'a>(rest: &str) -> Option<(usize, Token<'a>)> {
    let mut value = String::new();
    let mut at = 1;
    loop {
        let end = at + rest.get(at..)?.find('\'')?;
        value.push_str(&rest[at..end]);
        if !rest[end + 1..].starts_with('\'') {
            return Some((end + 1, Token::Text(value)));
        }
        value.push('\'');
        at = end + 2;
    }
}

/// A number, with its length. `None` if it is only a point.
fn number(rest: &str) -> Option<(usize, Token<'_>)> {
    let digits =
        |from: usize| rest[from..].find(|c: char| !c.is_ascii_digit()).map_or(rest.len(), |digits| from + digits);
    let whole = digits(0);
    let mut end = whole;
    if rest[end..].starts_with('.') {
        end = digits(end + 1);
        if end == 1 {
            return None;
        }
    }
    if rest[end..].starts_with(['e', 'E']) {
        let sign = usize::from(rest[end + 1..].starts_with(['+', '-']));
        let exponent = digits(end + 1 + sign);
        if exponent > end + 1 + sign {
            end = exponent;
        }
    }
    if end > whole {
        return Some((end, Token::Decimal(&rest[..end])));
    }
    let suffix = usize::from(rest[end..].starts_with(['l', 'L']));
    Some((end + suffix, Token::Integer(&rest[..end])))
}

fn word(rest: &str) -> (usize, Token<'_>) {
    let end = rest.find(|c| !is_in_name(c)).unwrap_or(rest.len());
    let word = &rest[..end];
    let keyword = KEYWORDS.iter().find(|(keyword, _)| keyword.eq_ignore_ascii_case(word));
    (end, keyword.map_or(Token::Name(word), |keyword| Token::Keyword(keyword.1)))
}

fn symbol<'a>(rest: &str) -> Option<(usize, Token<'a>)> {
    let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol))?;
    Some((symbol.len(), Token::Symbol(symbol)))
}

fn advice(character: char) -> &'static str {
    match character {
        '!' => "`!` is no operator: want `<>` or NOT",
        '"' | '`' => "want single quotes around a string, and none around a name",
        '*' | '/' | '%' => "there is no arithmetic",
        _ => "names have only the letters a to z, digits, `_` and `$`",
    }
}
