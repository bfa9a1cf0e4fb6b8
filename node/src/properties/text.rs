//! A serde deserializer for text values. The type of a field decides how its text is read.

use super::lines::Setting;
use super::mistake::{Mistake, Origin};
use super::print::{HIDDEN, escaped, is_secret};
use super::{UnknownKey, spelling, value};
use serde::de::value::MapDeserializer;
use serde::de::{Deserializer, Error, IntoDeserializer, Unexpected, Visitor};
use serde_json::Value;
use std::cell::Cell;
use std::fmt::{self, Display};
use std::str::FromStr;

/// One setting, under the key that the struct has for it.
pub(super) struct Entry {
    pub(super) origin: Origin,
    pub(super) key: String,
    /// The key as it stands in the file.
    written: String,
    pub(super) value: String,
    /// The default, if the key is known. Its type says how to read the text of a flattened struct, where serde names no
    /// type.
    default: Option<Value>,
    ignored: Cell<bool>,
}

impl Entry {
    pub(super) fn new(setting: &Setting, defaults: &[(String, Value)]) -> Entry {
        let known = || defaults.iter().map(|it| it.0.as_str());
        let is_known = known().any(|it| it == setting.key);
        let other = if is_known { None } else { spelling::known_as(&setting.key, known()) };
        let key = other.unwrap_or(&setting.key).to_owned();
        let default = defaults.iter().find(|it| it.0 == key).map(|it| it.1.clone());
        let (written, value) = (setting.key.clone(), value::without_comment(&key, &setting.value).to_owned());
        Entry { origin: setting.origin.clone(), key, written, value, default, ignored: Cell::new(false) }
    }

    fn locate<T>(&self, read: Result<T, Refused>) -> Result<T, Refused> {
        read.map_err(|e| Refused { key: Some(self.key.clone()), ..e })
    }

    /// Whether the struct has a field of this name.
    pub(super) fn is_known(&self) -> bool {
        self.default.is_some()
    }

    /// Whether no field took the entry. This is known only after reading.
    pub(super) fn is_unknown(&self) -> bool {
        self.ignored.get()
    }

    pub(super) fn unknown(&self, known: &[(String, Value)]) -> UnknownKey {
        let nearest = spelling::nearest(&self.written, known.iter().map(|it| it.0.as_str())).map(str::to_owned);
        UnknownKey { origin: self.origin.clone(), key: self.written.clone(), value: self.value.clone(), nearest }
    }

    pub(super) fn mistake(&self, want: &str) -> Mistake {
        let value = if is_secret(&self.key) { HIDDEN.to_owned() } else { escaped(&self.value) };
        Mistake { origin: Some(self.origin.clone()), text: format!("`{}={value}`: want {want}", self.written) }
    }

    /// A mistake that does not depend on the field's type.
    pub(super) fn oddity(&self, setting: &Setting, known: &[(String, Value)]) -> Option<Mistake> {
        if !self.is_known() {
            let Some(line) = &setting.doubtful else {
                // If this were ignored like other unknown keys, the process might accept plain text or any certificate.
                let advice = spelling::tls_advice(&self.key, known.iter().map(|it| it.0.as_str()))?;
                let text = format!("`{}` has no effect; {advice}", self.key);
                return Some(Mistake { origin: Some(self.origin.clone()), text });
            };
            // A single word may be left over from a script or a copy. More words may be the end of the line before.
            let is_leftover = self.value.is_empty() && !line.contains(['＝', '：']);
            let mut words = line.split(|it: char| !it.is_ascii_alphanumeric());
            let line = words.find(|it| is_secret(it) || *it == "password").map_or(line.clone(), |it| format!("…{it}…"));
            let text = format!("`{line}`: want key=value, with a plain `=`");
            return (!is_leftover).then(|| Mistake { origin: Some(self.origin.clone()), text });
        }
        if is_secret(&self.key) && self.value.split('"').any(is_placeholder) {
            return Some(self.mistake("the secret itself: `${…}` is not replaced, and `-p` prints only stars"));
        }
        if self.default.as_ref().is_some_and(Value::is_i64)
            && let Some(want) = value::in_percent(&self.key, &self.value)
        {
            return Some(self.mistake(&want));
        }
        // A secret may contain any character.
        if is_secret(&self.key) { None } else { value::oddity(&self.value).map(|want| self.mistake(&want)) }
    }

    /// A remark, if a later line of the same file gives the key another value.
    pub(super) fn replaced_by(&self, later: &Entry) -> Option<String> {
        let (Origin::Line { path, .. }, Origin::Line { path: same, line }) = (&self.origin, &later.origin) else {
            return None;
        };
        let surprising = path == same && self.value != later.value;
        surprising.then(|| format!("{}: `{}` stands again on line {line}, which counts", self.origin, self.written))
    }
}

/// Whether this stands for a secret that was never filled in. Anybody could guess it.
fn is_placeholder(value: &str) -> bool {
    let is_between = |(open, close): (&str, &str)| value.starts_with(open) && value.ends_with(close);
    value == HIDDEN || [("${", "}"), ("$(", ")"), ("{{", "}}")].into_iter().any(is_between)
}

/// Why a value was refused: what is wanted instead, and for which key.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) key: Option<String>,
    pub(super) want: String,
}

impl Refused {
    fn want(want: impl Into<String>) -> Refused {
        Refused { key: None, want: want.into() }
    }
}

impl Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.want)
    }
}

impl std::error::Error for Refused {}

impl Error for Refused {
    fn custom<T: Display>(message: T) -> Refused {
        Refused::want(message.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn serde::de::Expected) -> Refused {
        Refused::want(expected.to_string())
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn serde::de::Expected) -> Refused {
        Refused::want(expected.to_string())
    }

    fn unknown_variant(_: &str, allowed: &'static [&'static str]) -> Refused {
        Refused::want(one_of(allowed))
    }
}

/// `A`, `A or B`, `A, B or C`.
fn one_of(allowed: &[&str]) -> String {
    match allowed {
        [] => "nothing".to_owned(),
        [only] => (*only).to_owned(),
        [first @ .., last] => format!("{} or {last}", first.join(", ")),
    }
}

/// The defaults that no entry overrides, then the entries.
pub(super) struct Fields<'a> {
    fields: Vec<(&'a str, Field<'a>)>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(kept: impl Iterator<Item = &'a (String, Value)>, entries: &'a [Entry]) -> Fields<'a> {
        let kept = kept.map(|(key, value)| (key.as_str(), Field::Default(value)));
        let set = entries.iter().map(|entry| (entry.key.as_str(), Field::Set(entry)));
        Fields { fields: kept.chain(set).collect() }
    }
}

impl<'de> Deserializer<'de> for Fields<'_> {
    type Error = Refused;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_map(MapDeserializer::new(self.fields.into_iter()))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

#[derive(Clone, Copy)]
enum Field<'a> {
    Default(&'a Value),
    Set(&'a Entry),
}

impl IntoDeserializer<'_, Refused> for Field<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Generates methods that read a default as the JSON value it is, and a text with the given block.
macro_rules! read_text {
    ($($method:ident($text:ident, $visitor:ident) $read:block)*) => {$(
        fn $method<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, Refused> {
            match self {
                Field::Default(value) => value.clone().$method($visitor).map_err(Refused::custom),
                Field::Set(entry) => {
                    let $text = entry.value.as_str();
                    entry.locate($read)
                }
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Field<'_> {
    type Error = Refused;

    /// Serde calls this for a flattened struct, whose fields it first collects without their types. The default shows
    /// the type.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        match self {
            Field::Default(value) => value.clone().deserialize_any(visitor).map_err(Refused::custom),
            Field::Set(entry) => match &entry.default {
                Some(Value::Bool(_)) => self.deserialize_bool(visitor),
                Some(Value::Number(number)) if number.is_f64() => self.deserialize_f64(visitor),
                Some(Value::Number(_)) => self.deserialize_i64(visitor),
                Some(_) => self.deserialize_str(visitor),
                None => {
                    entry.ignored.set(true);
                    self.deserialize_str(visitor)
                }
            },
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        if let Field::Set(entry) = self {
            entry.ignored.set(true);
        }
        visitor.visit_unit()
    }

    /// `key=` removes the value.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        match self {
            Field::Default(Value::Null) => visitor.visit_none(),
            Field::Set(entry) if entry.value.is_empty() => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _name: &'static str, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        match self {
            Field::Default(value) => value.clone().deserialize_enum(name, variants, visitor).map_err(Refused::custom),
            Field::Set(entry) => entry.locate(visitor.visit_enum(entry.value.as_str().into_deserializer())),
        }
    }

    read_text! {
        deserialize_bool(text, visitor) { boolean(text).and_then(|it| visitor.visit_bool(it)) }
        deserialize_i8(text, visitor) { integer(text, i8::MIN, i8::MAX).and_then(|it| visitor.visit_i8(it)) }
        deserialize_i16(text, visitor) { integer(text, i16::MIN, i16::MAX).and_then(|it| visitor.visit_i16(it)) }
        deserialize_i32(text, visitor) { integer(text, i32::MIN, i32::MAX).and_then(|it| visitor.visit_i32(it)) }
        deserialize_i64(text, visitor) { integer(text, i64::MIN, i64::MAX).and_then(|it| visitor.visit_i64(it)) }
        deserialize_u8(text, visitor) { integer(text, u8::MIN, u8::MAX).and_then(|it| visitor.visit_u8(it)) }
        deserialize_u16(text, visitor) { integer(text, u16::MIN, u16::MAX).and_then(|it| visitor.visit_u16(it)) }
        deserialize_u32(text, visitor) { integer(text, u32::MIN, u32::MAX).and_then(|it| visitor.visit_u32(it)) }
        deserialize_u64(text, visitor) { integer(text, u64::MIN, u64::MAX).and_then(|it| visitor.visit_u64(it)) }
        deserialize_f32(text, visitor) { float(text).and_then(|it| visitor.visit_f64(it)) }
        deserialize_f64(text, visitor) { float(text).and_then(|it| visitor.visit_f64(it)) }
        deserialize_str(text, visitor) { visitor.visit_str(text) }
        deserialize_string(text, visitor) { visitor.visit_str(text) }
        deserialize_char(text, visitor) { visitor.visit_str(text) }
    }

    serde::forward_to_deserialize_any! {
        i128 u128 bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier
    }
}

fn boolean(text: &str) -> Result<bool, Refused> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(Refused::want("true or false")),
    }
}

fn integer<T: FromStr + Display>(text: &str, least: T, most: T) -> Result<T, Refused> {
    text.parse().map_err(|_| match text.parse::<i128>() {
        Ok(_) => Refused::want(format!("an integer from {least} to {most}")),
        Err(_) => Refused::want("an integer"),
    })
}

fn float(text: &str) -> Result<f64, Refused> {
    text.parse().map_err(|_| Refused::want("a number"))
}
