//! SQL92 filters: conditions on a message's properties, such as `price > 5 AND region IN ('eu', 'us')`. Pure. Begin
//! with [`SqlFilter::compile`].
//!
//! A filter decides as RocketMQ's does, also where that is surprising. `filter/rocketmq.txt` lists such cases. Tests
//! check this code and RocketMQ's own against the same list.
//!
//! Two things differ. RocketMQ ignores what follows a complete condition, so it reads `a LIKE 'x'` as `a`. Such text is
//! an error here, because the filter would choose other messages than it says. And `0.0` is a number here.

mod evaluation;
mod lexer;
mod parser;
pub(crate) mod subscription;
mod value;

pub use subscription::{SQL92, TagFilter, is_tag};

use evaluation::{Expression, Properties};
use std::collections::BTreeMap;

/// Bytes that an expression may have. Some thousand values fit into the list of an `IN`.
const MAX_EXPRESSION_BYTES: usize = 64 << 10;
/// Maximum number of bytes of memory that a compiled expression takes for each byte of its text.
pub(crate) const COMPILED_SIZE: usize = 50;

/// A compiled expression.
#[derive(Clone, Debug, PartialEq)]
pub struct SqlFilter {
    /// The properties that the expression names. Each has a number, by which the expression refers to it.
    names: BTreeMap<Box<str>, usize>,
    condition: Expression,
}

/// Why an expression cannot be used, and where in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SQL92 expression, character {character}, at {near}: {why}")]
pub struct FilterError {
    /// The position in the expression, from 1.
    pub character: usize,
    /// The beginning of what stands there, or `the end`.
    pub near: String,
    pub why: String,
}

/// What a filter has decided about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    pub is_wanted: bool,
    /// About how many bytes were looked at. This is a measure of the time that it took.
    pub examined: usize,
}

impl FilterError {
    /// `at` is a position in bytes, at the beginning of a character.
    fn new(expression: &str, at: usize, why: impl Into<String>) -> FilterError {
        const SHOWN: usize = 20;
        let (before, rest) = expression.split_at_checked(at).unwrap_or((expression, ""));
        let shown: String = rest.chars().take(SHOWN).collect();
        let near = if shown.is_empty() { "the end".to_owned() } else { format!("`{shown}`") };
        FilterError { character: before.chars().count() + 1, near, why: why.into() }
    }
}

impl SqlFilter {
    /// Compiles an expression. It may have `MAX_EXPRESSION_BYTES` bytes, and a limited number of nested brackets and
    /// operators.
    pub fn compile(expression: &str) -> Result<SqlFilter, FilterError> {
        if expression.len() > MAX_EXPRESSION_BYTES {
            let why = format!("it has {} bytes: want at most {MAX_EXPRESSION_BYTES}", expression.len());
            return Err(FilterError::new(expression, 0, why));
        }
        let (names, condition) = parser::parse(expression)?;
        Ok(SqlFilter { names, condition })
    }

    /// Decides about a message with these properties, in the form in which the log has them. A message is wanted if
    /// the decision takes too long, because skipping it might lose it.
    pub fn check(&self, properties: &str) -> Decision {
        let properties = Properties::of(&self.names, properties);
        let is_wanted = self.condition.is_true(&properties) || properties.is_exhausted();
        Decision { is_wanted, examined: properties.examined() }
    }
}

#[cfg(test)]
mod tests;
