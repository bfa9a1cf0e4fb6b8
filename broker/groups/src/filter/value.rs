//! The values that an SQL92 expression compares, and how. Everything follows RocketMQ's filters, which follow Java.

use std::cmp::Ordering;

/// Bytes of text that are read as a number. No real number needs more, and the time for reading it is limited.
const MAX_NUMBER_BYTES: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Value<'a> {
    /// The message has no such property.
    Null,
    Boolean(bool),
    Integer(i32),
    Long(i64),
    Double(f64),
    Text(&'a str),
}

/// Two values cannot be compared. The message is then not wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Incomparable;

impl<'a> Value<'a> {
    /// The value with the other sign. Only a number has one.
    pub(super) fn negated(self) -> Value<'a> {
        match self {
            Value::Integer(number) => Value::Integer(number.wrapping_neg()),
            Value::Long(number) => Value::Long(number.wrapping_neg()),
            Value::Double(number) => Value::Double(-number),
            Value::Null | Value::Boolean(_) | Value::Text(_) => Value::Null,
        }
    }

    /// `self = other`. `None` stands for null. A missing value on the left makes the result null, one on the right
    /// makes it false, and two of them are equal.
    pub(super) fn equals(self, other: Value<'_>) -> Result<Option<bool>, Incomparable> {
        match (self, other) {
            (Value::Null, Value::Null) => Ok(Some(true)),
            (Value::Null, _) => Ok(None),
            (_, Value::Null) => Ok(Some(false)),
            _ => Ok(Some(self.compared(other)? == Ordering::Equal)),
        }
    }

    /// The order of two numbers, for `<` and its like. `None` if a value is missing. Two strings are read as decimal
    /// numbers.
    pub(super) fn order(self, other: Value<'_>) -> Result<Option<Ordering>, Incomparable> {
        match (self, other) {
            (Value::Null, _) | (_, Value::Null) => Ok(None),
            (Value::Text(left), Value::Text(right)) => Ok(Some(compare_doubles(double(left)?, double(right)?))),
            _ => self.compared(other).map(Some),
        }
    }

    /// A string is first converted to the type of the other value. Neither value is missing.
    fn compared(self, other: Value<'_>) -> Result<Ordering, Incomparable> {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => Ok(left.cmp(right)),
            (Value::Boolean(left), Value::Boolean(right)) => Ok(left.cmp(&right)),
            (Value::Boolean(_), Value::Text(_)) => Err(Incomparable),
            (Value::Text(left), Value::Boolean(right)) => Ok(left.eq_ignore_ascii_case("true").cmp(&right)),
            (Value::Text(left), _) => numbers(other.read_alike(left)?, other),
            (_, Value::Text(right)) => numbers(self, self.read_alike(right)?),
            _ => numbers(self, other),
        }
    }

    /// Reads a string as a number of the same type as this one.
    fn read_alike(self, text: &str) -> Result<Value<'static>, Incomparable> {
        let text = short(text)?;
        match self {
            Value::Integer(_) => text.parse().map(Value::Integer).map_err(|_| Incomparable),
            Value::Long(_) => text.parse().map(Value::Long).map_err(|_| Incomparable),
            _ => double(text).map(Value::Double),
        }
    }

    fn as_long(self) -> Option<i64> {
        match self {
            Value::Integer(number) => Some(number.into()),
            Value::Long(number) => Some(number),
            _ => None,
        }
    }

    fn as_double(self) -> Option<f64> {
        match self {
            Value::Double(number) => Some(number),
            _ => self.as_long().map(|long| long as f64),
        }
    }
}

/// A truth value and a number are never equal.
fn numbers(left: Value<'_>, right: Value<'_>) -> Result<Ordering, Incomparable> {
    if let (Some(left), Some(right)) = (left.as_long(), right.as_long()) {
        return Ok(left.cmp(&right));
    }
    match (left.as_double(), right.as_double()) {
        (Some(left), Some(right)) => Ok(compare_doubles(left, right)),
        _ => Ok(Ordering::Less),
    }
}

/// Java's `Double.compare`: NaN is equal to itself and greater than all others, and -0.0 is less than 0.0.
fn compare_doubles(left: f64, right: f64) -> Ordering {
    left.total_cmp(&right)
}

fn short(text: &str) -> Result<&str, Incomparable> {
    if text.len() <= MAX_NUMBER_BYTES { Ok(text) } else { Err(Incomparable) }
}

/// Java's `Double.valueOf`, without its hexadecimal numbers. It allows blanks around the number, and `d` or `f` after
/// it.
fn double(text: &str) -> Result<f64, Incomparable> {
    let text = short(text)?.trim_matches(|c| c <= ' ');
    match text.strip_prefix(['+', '-']).unwrap_or(text) {
        "NaN" => return Ok(f64::NAN),
        "Infinity" => return Ok(if text.starts_with('-') { f64::NEG_INFINITY } else { f64::INFINITY }),
        _ => {}
    }
    let digits = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    // Rust also reads words, such as `inf`.
    let is_number = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    if is_number { digits.parse().map_err(|_| Incomparable) } else { Err(Incomparable) }
}
