//! A compiled SQL92 expression, and how it is evaluated.
//!
//! Conditions have three results: true, false and null. Null means that a property is missing. Only true selects a
//! message.

use super::value::{Incomparable, Value};
use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// One operator or operand takes about as long as a look at this many bytes. An expression may have thousands.
const STEP_BYTES: usize = 64;
/// An evaluation ends after about this many bytes. Thousands of operators on a long property would take a second.
const MAX_EXAMINED: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Expression {
    /// Any literal but a string.
    Constant(Value<'static>),
    Text(Box<str>),
    Property(usize),
    /// A property that stands for a condition. It is false, or null if the message has none.
    Bare(usize),
    /// Minus.
    Negated(Box<Expression>),
    Not(Box<Expression>),
    All(Box<[Expression]>),
    Any(Box<[Expression]>),
    Equal(Box<[Expression; 2]>),
    IsNull(Box<Expression>),
    Order(Order, Box<[Expression; 2]>),
    /// The value, the lowest and the highest value.
    Between(Negation, Box<[Expression; 3]>),
    In(Negation, usize, BTreeSet<Box<str>>),
    Search(Negation, Search, Box<Expression>, Box<str>),
}

/// Whether NOT stands before an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Negation {
    Plain,
    Not,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    Contains,
    StartsWith,
    EndsWith,
}

/// The properties of a message that an expression names.
pub(super) struct Properties<'a> {
    values: Vec<Option<&'a str>>,
    examined: Cell<usize>,
}

impl<'a> Properties<'a> {
    /// `names` has the number of each property, counted from 0. If a message has a property twice, the last one counts.
    pub(super) fn of(names: &BTreeMap<Box<str>, usize>, properties: &'a str) -> Properties<'a> {
        let mut values = vec![None; names.len()];
        for (name, value) in proto::properties::pairs(properties) {
            if let Some(number) = names.get(name) {
                values[*number] = Some(value);
            }
        }
        Properties { values, examined: Cell::new(properties.len()) }
    }

    /// About how many bytes were looked at.
    pub(super) fn examined(&self) -> usize {
        self.examined.get()
    }

    /// Whether the evaluation has ended without a result, because it took too long.
    pub(super) fn is_exhausted(&self) -> bool {
        self.examined() > MAX_EXAMINED
    }

    fn get(&self, number: usize) -> Value<'a> {
        let value = self.values.get(number).copied().flatten();
        self.count(value.map_or(0, str::len));
        value.map_or(Value::Null, Value::Text)
    }

    fn count(&self, bytes: usize) {
        self.examined.set(self.examined.get() + bytes);
    }
}

impl Expression {
    /// Whether this is a condition, and no value to compare.
    pub(super) fn is_condition(&self) -> bool {
        match self {
            Expression::Constant(value) => matches!(value, Value::Boolean(_) | Value::Null),
            Expression::Text(_) | Expression::Property(_) | Expression::Negated(_) => false,
            _ => true,
        }
    }

    /// Whether the expression is true for a message. It is not if it compares values that cannot be compared.
    pub(super) fn is_true(&self, properties: &Properties<'_>) -> bool {
        self.truth(properties) == Ok(Some(true))
    }

    fn truth(&self, properties: &Properties<'_>) -> Result<Option<bool>, Incomparable> {
        match self.evaluate(properties)? {
            Value::Boolean(truth) => Ok(Some(truth)),
            _ => Ok(None),
        }
    }

    fn evaluate<'a>(&'a self, properties: &Properties<'a>) -> Result<Value<'a>, Incomparable> {
        properties.count(STEP_BYTES);
        if properties.is_exhausted() {
            return Err(Incomparable);
        }
        let truth = match self {
            Expression::Constant(value) => return Ok(*value),
            Expression::Text(text) => {
                properties.count(text.len());
                return Ok(Value::Text(text));
            }
            Expression::Property(number) => return Ok(properties.get(*number)),
            Expression::Negated(number) => return Ok(number.evaluate(properties)?.negated()),
            Expression::Bare(number) => (properties.get(*number) != Value::Null).then_some(false),
            Expression::Not(condition) => condition.truth(properties)?.map(|truth| !truth),
            Expression::All(conditions) => joined(Connective::And, conditions, properties)?,
            Expression::Any(conditions) => joined(Connective::Or, conditions, properties)?,
            Expression::Equal(sides) => {
                let [left, right] = &**sides;
                left.evaluate(properties)?.equals(right.evaluate(properties)?)?
            }
            Expression::IsNull(value) => Some(value.evaluate(properties)? == Value::Null),
            Expression::Order(order, sides) => {
                let [left, right] = &**sides;
                left.evaluate(properties)?.order(right.evaluate(properties)?)?.map(|ordering| order.holds(ordering))
            }
            Expression::Between(negation, operands) => {
                is_between(operands, properties)?.map(|truth| negation.apply(truth))
            }
            Expression::In(negation, number, list) => match properties.get(*number) {
                Value::Text(text) => Some(negation.apply(list.contains(text))),
                _ => None,
            },
            Expression::Search(negation, search, value, wanted) => match value.evaluate(properties)? {
                Value::Text(text) if !wanted.is_empty() => Some(negation.apply(search.finds(text, wanted))),
                // Also NOT CONTAINS is false then.
                _ => Some(false),
            },
        };
        Ok(truth.map_or(Value::Null, Value::Boolean))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Connective {
    And,
    Or,
}

/// The first condition that is false decides AND, and the first that is true decides OR. Later ones are not evaluated.
fn joined(
    connective: Connective,
    conditions: &[Expression],
    properties: &Properties<'_>,
) -> Result<Option<bool>, Incomparable> {
    let decisive = connective == Connective::Or;
    let mut result = Some(!decisive);
    for condition in conditions {
        match condition.truth(properties)? {
            Some(truth) if truth == decisive => return Ok(Some(decisive)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(result)
}

fn is_between(operands: &[Expression; 3], properties: &Properties<'_>) -> Result<Option<bool>, Incomparable> {
    let [value, low, high] = operands;
    let value = value.evaluate(properties)?;
    let mut result = Some(true);
    for (bound, beyond) in [(low, Ordering::Less), (high, Ordering::Greater)] {
        match value.order(bound.evaluate(properties)?)? {
            Some(order) if order == beyond => return Ok(Some(false)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(result)
}

impl Negation {
    fn apply(self, truth: bool) -> bool {
        truth == (self == Negation::Plain)
    }
}

impl Order {
    fn holds(self, order: Ordering) -> bool {
        match self {
            Order::Less => order.is_lt(),
            Order::LessOrEqual => order.is_le(),
            Order::Greater => order.is_gt(),
            Order::GreaterOrEqual => order.is_ge(),
        }
    }
}

impl Search {
    fn finds(self, text: &str, wanted: &str) -> bool {
        match self {
            Search::Contains => text.contains(wanted),
            Search::StartsWith => text.starts_with(wanted),
            Search::EndsWith => text.ends_with(wanted),
        }
    }
}
