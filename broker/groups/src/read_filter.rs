//! Chooses the messages that a pull or a pop returns.

use crate::clients::beginning;
use crate::clients::subscriptions::Subscription;
use crate::filter::subscription::{SQL92, SqlExpression, TagFilter};
use crate::filter::{FilterError, SqlFilter};
use config::Config;
use config::error::OperationError;
use proto::message::Record;
use proto::properties;
use queues::MessageFilter;
use std::sync::Arc;

/// Looks up a consumer's expression for a topic. A copy of all of them might take megabytes for each waiting pull.
type ExpressionOf = dyn Fn(&str) -> Option<Arc<SqlExpression>> + Send + Sync;

/// The filter of a pull.
pub enum ReadFilter {
    Tags(TagFilter),
    Sql(Arc<SqlFilter>),
    /// The SQL92 expression of a single request.
    Own(SqlExpression),
    /// For a retry topic with `filterSupportRetry`: the consumer's expressions by original topic. A message from a
    /// topic without one is wanted.
    Retries(Box<ExpressionOf>),
}

impl ReadFilter {
    /// The filter of a request that comes with its own SQL92 expression.
    pub fn own(expression: &str) -> Result<ReadFilter, FilterError> {
        let expression = SqlExpression::new(expression);
        expression.compiled()?;
        expression.forget_compiled();
        Ok(ReadFilter::Own(expression))
    }

    /// `None` if the subscription's expression is not valid.
    pub(crate) fn of(subscription: &Subscription) -> Option<ReadFilter> {
        match &subscription.filter {
            Some(expression) => expression.compiled().ok().map(ReadFilter::Sql),
            None => subscription.tags().map(ReadFilter::Tags),
        }
    }

    /// Call this after each read, before the request waits or yields. Unauthenticated peers may send thousands of long
    /// expressions.
    pub fn shrink(&self) {
        if let ReadFilter::Own(expression) = self {
            expression.forget_compiled();
        }
    }
}

impl MessageFilter for ReadFilter {
    fn wants_tags(&self, tags_code: i64) -> bool {
        match self {
            ReadFilter::Tags(tags) => tags.wants(tags_code),
            ReadFilter::Sql(_) | ReadFilter::Own(_) | ReadFilter::Retries(_) => true,
        }
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        let text = |record| Record::decode(record).map_or("", |it| it.properties);
        match self {
            ReadFilter::Tags(_) => true,
            ReadFilter::Sql(filter) => wants(filter, text(record), examined),
            ReadFilter::Own(expression) => {
                expression.compiled().is_ok_and(|filter| wants(&filter, text(record), examined))
            }
            ReadFilter::Retries(expression_of) => {
                let text = text(record);
                let filter = properties::get(text, properties::RETRY_TOPIC).and_then(expression_of);
                // An expression that cannot be compiled is reported by pulls of its own topic.
                filter
                    .and_then(|expression| expression.compiled().ok())
                    .is_none_or(|filter| wants(&filter, text, examined))
            }
        }
    }
}

fn wants(filter: &SqlFilter, properties: &str, examined: &mut usize) -> bool {
    let decision = filter.check(properties);
    *examined += decision.examined;
    decision.is_wanted
}

/// Refuses every type of expression but tags, and SQL92 if it is allowed.
pub fn check_expression_type(config: &Config, expression_type: &str) -> Result<(), OperationError> {
    let advice = match expression_type {
        SQL92 if config.enable_property_filter => return Ok(()),
        SQL92 => "set `enablePropertyFilter=true` in the brokers' configuration files to allow it",
        _ => "want TAG or SQL92",
    };
    let kind = beginning(expression_type);
    Err(OperationError::Failed(format!("The broker does not support consumer to filter message by {kind}; {advice}")))
}
