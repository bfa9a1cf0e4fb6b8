//! Reads a JSON header as clients write it: without blanks, and with text for each custom field. This takes one pass.
//! All other headers, and all errors, are left to the general decoder.

use super::{MOST_KEYS, plain_length};
use crate::remoting::{Frame, Language, MAX_FIELDS, PackedFields};

pub(super) fn decode(header: &[u8]) -> Option<Frame> {
    let mut input = Input(std::str::from_utf8(header).ok()?);
    let mut command = Frame { language: Language::JAVA, ..Default::default() };
    input.object(MOST_KEYS, |input, key| {
        match key {
            "code" => command.code = input.integer()?,
            "flag" => command.flag = input.integer()?,
            "opaque" => command.opaque = input.integer()?,
            "version" => command.version = input.integer()?,
            "language" => command.language = Language::parse(input.plain_text()?),
            "serializeTypeCurrentRPC" => _ = input.plain_text()?,
            "remark" => input.text(command.remark.insert(String::new()))?,
            "extFields" => {
                command.ext = PackedFields::new();
                input.object(MAX_FIELDS, |input, name| command.ext.insert_with(name, |value| input.text(value)))?;
            }
            _ => return None,
        }
        Some(())
    })?;
    input.0.is_empty().then_some(command)
}

/// What is left of the header.
struct Input<'a>(&'a str);

impl<'a> Input<'a> {
    /// Calls `value` behind each of at most `most` keys.
    fn object(&mut self, most: usize, mut value: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.skip(b'{')?;
        for index in 0..most {
            if self.skip(b'}').is_some() {
                return Some(());
            }
            if index > 0 {
                self.skip(b',')?;
            }
            let key = self.plain_text()?;
            self.skip(b':')?;
            value(self, key)?;
        }
        None
    }

    fn integer(&mut self) -> Option<i32> {
        let digits = self.take(self.0.bytes().position(|it| !matches!(it, b'0'..=b'9' | b'-'))?)?;
        if matches!(digits.as_bytes(), [b'0', _, ..] | [b'-', b'0', ..]) { None } else { digits.parse().ok() }
    }

    /// A text without escapes.
    fn plain_text(&mut self) -> Option<&'a str> {
        self.skip(b'"')?;
        let text = self.take(plain_length(self.0.as_bytes()))?;
        self.skip(b'"').map(|()| text)
    }

    fn text(&mut self, out: &mut String) -> Option<()> {
        self.skip(b'"')?;
        loop {
            out.push_str(self.take(plain_length(self.0.as_bytes()))?);
            let (character, length) = match *self.0.as_bytes() {
                // The separators of a message's properties.
                [b'\\', b'u', b'0', b'0', b'0', digit @ b'0'..=b'9', ..] => (digit - b'0', 6),
                [b'\\', character @ (b'"' | b'\\' | b'/'), ..] => (character, 2),
                _ => return self.skip(b'"'),
            };
            out.push(character.into());
            self.take(length)?;
        }
    }

    fn skip(&mut self, byte: u8) -> Option<()> {
        if self.0.as_bytes().first() == Some(&byte) { self.take(1).map(drop) } else { None }
    }

    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let (taken, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Fields, read};
    use super::*;
    use proptest::prelude::*;

    const SEND: &str = concat!(
        r#"{"code":310,"extFields":{"b":"größe","a":"","i":"K\u0001a\/\"b\\\u0002","b":"T"},"flag":0,"#,
        r#""language":"GO","opaque":-17,"remark":"x","serializeTypeCurrentRPC":"JSON","version":513}"#,
    );

    #[test]
    fn a_send_needs_no_general_decoder() {
        assert_eq!(decode(SEND.as_bytes()), Some(read(SEND.as_bytes(), Fields::All).unwrap()));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]
        #[test]
        fn what_it_reads_the_general_decoder_reads_alike(
            at in 0..SEND.len(), removed in 0..4_usize, added in r#"[-0-9{}",:\\u e.\x01é]{0,3}"#,
        ) {
            let mut header = SEND.as_bytes().to_vec();
            header.splice(at..SEND.len().min(at + removed), added.bytes());
            if let Some(command) = decode(&header) {
                prop_assert_eq!(read(&header, Fields::All).ok(), Some(command));
            }
        }
    }
}
