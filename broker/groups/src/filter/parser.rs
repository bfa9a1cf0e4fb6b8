//! Reads an SQL92 expression. Operators, weakest first:
//!
//! ```text
//! OR
//! AND
//! =  <>  IS [NOT] NULL
//! <  <=  >  >=  [NOT] BETWEEN … AND …  [NOT] IN (…)  [NOT] CONTAINS|STARTSWITH|ENDSWITH '…'
//! +  -  NOT
//! ```

use super::FilterError;
use super::evaluation::{Expression, Negation, Order, Search};
use super::lexer::{Keyword, Lexer, Token};
use super::value::Value;
use std::collections::{BTreeMap, BTreeSet};

/// How deep brackets and operators may be nested. This limits the stack that the parser and the evaluation need. Any
/// number of conditions may be joined by AND or OR.
const DEEPEST: usize = 100;

type Parsed<T> = Result<T, FilterError>;

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The next token, and the byte at which it begins.
    token: Token<'a>,
    at: usize,
    depth: usize,
    names: BTreeMap<Box<str>, usize>,
}

/// A part of the expression.
struct Part {
    /// The byte at which it begins.
    at: usize,
    /// How deep operators are nested in it.
    height: usize,
    expression: Expression,
}

/// Returns the names of the properties in the expression with their numbers, and the condition.
pub(super) fn parse(expression: &str) -> Parsed<(BTreeMap<Box<str>, usize>, Expression)> {
    let lexer = Lexer::new(expression);
    let mut parser = Parser { lexer, token: Token::End, at: 0, depth: 0, names: BTreeMap::new() };
    parser.advance()?;
    let whole = parser.any()?;
    if parser.token != Token::End {
        return Err(parser.unexpected("AND, OR, an operator or the end"));
    }
    let condition = parser.condition(whole)?;
    Ok((parser.names, condition.expression))
}

impl<'a> Parser<'a> {
    fn advance(&mut self) -> Parsed<Token<'a>> {
        let (at, token) = self.lexer.next()?;
        self.at = at;
        Ok(std::mem::replace(&mut self.token, token))
    }

    fn unexpected(&self, want: &str) -> FilterError {
        let like = matches!(self.token, Token::Name(name) if name.eq_ignore_ascii_case("LIKE"));
        let advice = if like { "; CONTAINS, STARTSWITH and ENDSWITH replace LIKE" } else { "" };
        self.lexer.error(self.at, format!("want {want}{advice}"))
    }

    /// Reads this token if it comes next.
    fn skip(&mut self, token: &Token<'_>) -> Parsed<bool> {
        let is_next = self.token == *token;
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    fn expect(&mut self, token: &Token<'_>, name: &str) -> Parsed<()> {
        if self.skip(token)? { Ok(()) } else { Err(self.unexpected(name)) }
    }

    /// Puts an operator on top of parts, the highest of which has `height`.
    fn node(&self, at: usize, height: usize, expression: Expression) -> Parsed<Part> {
        if height >= DEEPEST {
            return Err(self.lexer.error(at, format!("more than {DEEPEST} operators are nested")));
        }
        Ok(Part { at, height: height + 1, expression })
    }

    fn any(&mut self) -> Parsed<Part> {
        self.joined(Keyword::Or, Self::all, Expression::Any)
    }

    fn all(&mut self) -> Parsed<Part> {
        self.joined(Keyword::And, Self::equality, Expression::All)
    }

    fn joined(
        &mut self,
        by: Keyword,
        operand: fn(&mut Self) -> Parsed<Part>,
        join: fn(Box<[Expression]>) -> Expression,
    ) -> Parsed<Part> {
        let first = operand(self)?;
        if self.token != Token::Keyword(by) {
            return Ok(first);
        }
        let Part { at, mut height, expression } = self.condition(first)?;
        let mut conditions = vec![expression];
        while self.skip(&Token::Keyword(by))? {
            let next = operand(self)?;
            let next = self.condition(next)?;
            height = height.max(next.height);
            conditions.push(next.expression);
        }
        self.node(at, height, join(conditions.into()))
    }

    /// The part as a condition. A property is one, too, although it is never true.
    fn condition(&self, part: Part) -> Parsed<Part> {
        match part.expression {
            Expression::Property(number) => Ok(Part { expression: Expression::Bare(number), ..part }),
            _ if part.expression.is_condition() => Ok(part),
            _ => Err(self.lexer.error(part.at, "this is a value: want a condition, such as a comparison")),
        }
    }

    fn equality(&mut self) -> Parsed<Part> {
        let mut left = self.comparison()?;
        loop {
            let at = left.at;
            if self.skip(&Token::Keyword(Keyword::Is))? {
                let is_not = self.skip(&Token::Keyword(Keyword::Not))?;
                self.expect(&Token::Keyword(Keyword::Null), if is_not { "NULL" } else { "NULL or NOT NULL" })?;
                left = self.node(at, left.height, Expression::IsNull(left.expression.into()))?;
                if is_not {
                    left = self.node(at, left.height, Expression::Not(left.expression.into()))?;
                }
            } else if self.skip(&Token::Symbol("="))? {
                left = self.equal(left)?;
            } else if self.skip(&Token::Symbol("<>"))? {
                let equal = self.equal(left)?;
                left = self.node(at, equal.height, Expression::Not(equal.expression.into()))?;
            } else {
                return Ok(left);
            }
        }
    }

    fn equal(&mut self, left: Part) -> Parsed<Part> {
        let right = self.comparison()?;
        for side in [&left, &right] {
            if side.expression == Expression::Constant(Value::Null) {
                return Err(self.lexer.error(side.at, "nothing is equal to NULL: want IS NULL or IS NOT NULL"));
            }
        }
        let is_literal = matches!(right.expression, Expression::Constant(_) | Expression::Text(_));
        if matches!(left.expression, Expression::Constant(Value::Boolean(_)))
            && is_literal
            && !right.expression.is_condition()
        {
            return Err(self.lexer.error(right.at, "want TRUE or FALSE, as on the left"));
        }
        let height = left.height.max(right.height);
        self.node(left.at, height, Expression::Equal([left.expression, right.expression].into()))
    }

    fn comparison(&mut self) -> Parsed<Part> {
        let mut left = self.unary()?;
        loop {
            let negation = self.negation()?;
            left = match self.token {
                Token::Keyword(Keyword::Between) => self.between(left, negation)?,
                Token::Keyword(Keyword::In) => self.one_of(left, negation)?,
                Token::Keyword(Keyword::Contains) => self.search(left, negation, Search::Contains)?,
                Token::Keyword(Keyword::StartsWith) => self.search(left, negation, Search::StartsWith)?,
                Token::Keyword(Keyword::EndsWith) => self.search(left, negation, Search::EndsWith)?,
                _ if negation == Negation::Not => {
                    return Err(self.unexpected("BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH after NOT"));
                }
                Token::Symbol("<") => self.order(left, Order::Less)?,
                Token::Symbol("<=") => self.order(left, Order::LessOrEqual)?,
                Token::Symbol(">") => self.order(left, Order::Greater)?,
                Token::Symbol(">=") => self.order(left, Order::GreaterOrEqual)?,
                _ => return Ok(left),
            };
        }
    }

    fn negation(&mut self) -> Parsed<Negation> {
        Ok(if self.skip(&Token::Keyword(Keyword::Not))? { Negation::Not } else { Negation::Plain })
    }

    fn order(&mut self, left: Part, order: Order) -> Parsed<Part> {
        self.advance()?;
        let right = self.unary()?;
        self.check_number(&left)?;
        self.check_number(&right)?;
        let height = left.height.max(right.height);
        self.node(left.at, height, Expression::Order(order, [left.expression, right.expression].into()))
    }

    /// Only numbers have an order, and properties, which may be numbers.
    fn check_number(&self, part: &Part) -> Parsed<()> {
        let is_number = match &part.expression {
            Expression::Constant(value) => !matches!(value, Value::Null | Value::Boolean(_)),
            Expression::Property(_) | Expression::Negated(_) => true,
            _ => false,
        };
        if is_number {
            Ok(())
        } else {
            Err(self.lexer.error(part.at, "want a number or a property, which have an order"))
        }
    }

    fn between(&mut self, value: Part, negation: Negation) -> Parsed<Part> {
        self.advance()?;
        let low = self.unary()?;
        self.expect(&Token::Keyword(Keyword::And), "AND and the highest value")?;
        let high = self.unary()?;
        for part in [&value, &low, &high] {
            self.check_number(part)?;
        }
        if let (Expression::Constant(least), Expression::Constant(max)) = (&low.expression, &high.expression)
            && negation == Negation::Plain
            && matches!(least.order(*max), Ok(Some(std::cmp::Ordering::Greater)))
        {
            return Err(self.lexer.error(low.at, "nothing is between these values: want the lower one first"));
        }
        let height = value.height.max(low.height).max(high.height);
        let operands = [value.expression, low.expression, high.expression];
        self.node(value.at, height, Expression::Between(negation, operands.into()))
    }

    fn one_of(&mut self, value: Part, negation: Negation) -> Parsed<Part> {
        self.advance()?;
        let Expression::Property(number) = value.expression else {
            return Err(self.lexer.error(value.at, "want a property before IN"));
        };
        self.expect(&Token::Symbol("("), "`(` and strings")?;
        let mut list = BTreeSet::from([self.text()?]);
        while self.skip(&Token::Symbol(","))? {
            list.insert(self.text()?);
        }
        self.expect(&Token::Symbol(")"), "`,` or `)`")?;
        self.node(value.at, value.height, Expression::In(negation, number, list))
    }

    fn search(&mut self, value: Part, negation: Negation, search: Search) -> Parsed<Part> {
        self.advance()?;
        let wanted = self.text()?;
        self.node(value.at, value.height, Expression::Search(negation, search, value.expression.into(), wanted))
    }

    fn text(&mut self) -> Parsed<Box<str>> {
        let Token::Text(text) = &mut self.token else {
            return Err(self.unexpected("a string in single quotes"));
        };
        let text = std::mem::take(text);
        self.advance()?;
        Ok(text.into())
    }

    fn unary(&mut self) -> Parsed<Part> {
        let at = self.at;
        if self.depth == DEEPEST {
            return Err(self.lexer.error(at, format!("more than {DEEPEST} brackets and signs are nested")));
        }
        self.depth += 1;
        let part = if self.skip(&Token::Symbol("+"))? {
            self.unary()?
        } else if self.skip(&Token::Symbol("-"))? {
            let number = self.unary()?;
            self.node(at, number.height, Expression::Negated(number.expression.into()))?
        } else if self.skip(&Token::Keyword(Keyword::Not))? {
            let condition = self.unary()?;
            let condition = self.condition(condition)?;
            self.node(at, condition.height, Expression::Not(condition.expression.into()))?
        } else {
            self.primary()?
        };
        self.depth -= 1;
        Ok(part)
    }

    fn primary(&mut self) -> Parsed<Part> {
        let at = self.at;
        if self.skip(&Token::Symbol("("))? {
            let inner = self.any()?;
            self.expect(&Token::Symbol(")"), "`)`")?;
            return Ok(Part { at, ..inner });
        }
        let expression = match &self.token {
            Token::Name(name) => {
                let next = self.names.len();
                Expression::Property(*self.names.entry((*name).into()).or_insert(next))
            }
            Token::Text(text) => Expression::Text(text.as_str().into()),
            Token::Integer(digits) => Expression::Constant(self.integer(digits)?),
            Token::Decimal(digits) => Expression::Constant(self.decimal(digits)?),
            Token::Keyword(Keyword::True) => Expression::Constant(Value::Boolean(true)),
            Token::Keyword(Keyword::False) => Expression::Constant(Value::Boolean(false)),
            Token::Keyword(Keyword::Null) => Expression::Constant(Value::Null),
            _ => return Err(self.unexpected("a property, a string, a number, TRUE, FALSE, NULL or `(`")),
        };
        self.advance()?;
        Ok(Part { at, height: 0, expression })
    }

    /// Properties are read as the literal's type, so it matters whether the number fits into 32 bits.
    fn integer(&self, digits: &str) -> Parsed<Value<'static>> {
        if digits.len() > 1 && digits.starts_with('0') {
            return Err(self.lexer.error(self.at, "want a number without zeros before it"));
        }
        let number: i64 =
            digits.parse().map_err(|_| self.lexer.error(self.at, format!("want a number up to {}", i64::MAX)))?;
        Ok(i32::try_from(number).map_or(Value::Long(number), Value::Integer))
    }

    fn decimal(&self, digits: &str) -> Parsed<Value<'static>> {
        match digits.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Value::Double(number)),
            _ => Err(self.lexer.error(self.at, format!("want a number up to {:e}", f64::MAX))),
        }
    }
}
