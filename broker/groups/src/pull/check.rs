//! Checks whether a pull may be served, and determines its filter.

use super::PullRequest;
use crate::Groups;
use crate::clients::subscriptions::Subscription;
use crate::clients::{ClientTable, ConnectionId};
use crate::filter::subscription::{TagFilter, is_tag};
use crate::read_filter::{ReadFilter, check_expression_type};
use crate::settings::group_settings;
use catalog::Settings;
use config::error::{ForbiddenBy, OperationError, group_missing, topic_missing};
use proto::body::SubscriptionGroupConfig;
use proto::light_queue;
use proto::topic::{RETRY_PREFIX, perm};
use std::sync::Arc;

/// What the checks have found out about a pull.
pub(super) struct Checked {
    pub(super) topic: Arc<str>,
    pub(super) group: Arc<SubscriptionGroupConfig>,
    pub(super) filter: ReadFilter,
    /// The subscription that the filter is made of, unless the pull has brought its own.
    pub(super) subscription: Option<Arc<Subscription>>,
}

/// Makes all checks of a pull. Their order decides which error the client gets.
pub(super) fn check(
    groups: &Groups,
    connection: ConnectionId,
    request: &PullRequest,
) -> Result<Checked, OperationError> {
    let replica = &groups.replica;
    if !perm::is_readable(replica.live().broker_permission) {
        let remark = format!("the broker[{}] pulling message is forbidden", replica.address);
        return Err(OperationError::PullForbidden(ForbiddenBy::Broker, remark));
    }
    replica.check_log()?;
    let settings = replica.catalog.settings();
    let name = &request.group;
    let group = group_settings(replica, &settings, name).ok_or_else(|| group_missing(name))?;
    if !group.consume_enable {
        let remark = format!("subscription group no permission, {}", request.group);
        return Err(OperationError::PullForbidden(ForbiddenBy::Group, remark));
    }
    // Statistics and waiting pulls keep the name, and no message can have a longer one.
    let is_light = light_queue::is_light(&request.topic) && request.topic.len() <= usize::from(u8::MAX);
    let (topic, queues) = match is_light && replica.config.serves_light_queues() {
        true => (request.topic.as_str().into(), 1),
        false => readable_topic(&settings, request)?,
    };
    replica.check_undeleted(&settings, &topic)?;
    if request.queue_id < 0 || request.queue_id >= queues {
        let remark =
            format!("queueId[{}] is illegal, topic:[{topic}] topicConfig.readQueueNums:[{queues}]", request.queue_id);
        return Err(OperationError::InvalidArgument(remark));
    }
    let subscription = match request.expression {
        None => Some(subscribed(&groups.clients.lock(), connection, request, &group)?),
        _ => None,
    };
    let filter = filter(groups, connection, request, subscription.as_deref())?;
    Ok(Checked { topic, group, filter, subscription })
}

fn readable_topic(settings: &Settings, request: &PullRequest) -> Result<(Arc<str>, i32), OperationError> {
    let (name, topic) = settings.topics.entry(&request.topic).ok_or_else(|| topic_missing(&request.topic))?;
    if !perm::is_readable(topic.config.perm) {
        let remark = format!("the topic[{}] pulling message is forbidden", request.topic);
        return Err(OperationError::PullForbidden(ForbiddenBy::Topic, remark));
    }
    Ok((name.clone(), topic.config.read_queue_nums))
}

/// The filter of the subscription that came with the pull, or else of the one in the consumer's heartbeats.
fn filter(
    groups: &Groups,
    connection: ConnectionId,
    request: &PullRequest,
    subscription: Option<&Subscription>,
) -> Result<ReadFilter, OperationError> {
    if let Some(subscribed) = subscription {
        if is_tag(Some(&subscribed.data.expression_type)) {
            return subscribed.tags().map(ReadFilter::Tags).ok_or_else(|| no_tags(&subscribed.data.sub_string));
        }
        check_expression_type(&groups.replica.live(), &subscribed.data.expression_type)?;
        let failed = |why: String| OperationError::FilterMissing(why);
        let missing = || failed("the consumer's filter data not exist".to_owned());
        // The expression is compiled without the lock.
        let sql =
            subscribed.filter.as_ref().ok_or_else(missing)?.compiled().map_err(|error| failed(error.to_string()))?;
        return Ok(retries(groups, connection, request).unwrap_or(ReadFilter::Sql(sql)));
    }
    let expression = request.expression.as_deref().unwrap_or("");
    if is_tag(request.expression_type.as_deref()) {
        return TagFilter::parse(expression).map(ReadFilter::Tags).ok_or_else(|| no_tags(expression));
    }
    check_expression_type(&groups.replica.live(), request.expression_type.as_deref().unwrap_or_default())?;
    let own = ReadFilter::own(expression).map_err(|error| OperationError::BadExpression(error.to_string()))?;
    Ok(retries(groups, connection, request).unwrap_or(own))
}

/// What the consumer's heartbeats say about the topic.
fn subscribed(
    clients: &ClientTable,
    connection: ConnectionId,
    request: &PullRequest,
    group: &SubscriptionGroupConfig,
) -> Result<Arc<Subscription>, OperationError> {
    let Some(consumers) = clients.consumers(&request.group) else {
        let remark = format!("the consumer's group info not exist, group: {}", request.group);
        return Err(OperationError::SubscriptionMissing(remark));
    };
    if consumers.is_broadcasting() && !group.consume_broadcast_enable {
        let remark = format!("the consumer group[{}] can not consume by broadcast way", request.group);
        return Err(OperationError::PullForbidden(ForbiddenBy::Broadcasting, remark));
    }
    let Some(subscribed) = consumers.subscription(connection, &request.topic) else {
        let remark =
            format!("the consumer's subscription not exist, group: {}, topic:{}", group.group_name, request.topic);
        return Err(OperationError::SubscriptionMissing(remark));
    };
    // The consumer has changed its subscription. Its next heartbeat brings the new one.
    if subscribed.version < request.subscription_version {
        let remark = format!("the consumer's subscription not latest, group: {}", request.group);
        return Err(OperationError::SubscriptionOutdated(remark));
    }
    Ok(subscribed.to.clone())
}

/// With `filterSupportRetry`, the filter for a retry topic to which a group has subscribed with SQL92.
fn retries(groups: &Groups, connection: ConnectionId, request: &PullRequest) -> Option<ReadFilter> {
    if !groups.replica.live().filter_support_retry || !request.topic.starts_with(RETRY_PREFIX) {
        return None;
    }
    let (clients, group) = (groups.clients.clone(), request.group.clone());
    Some(ReadFilter::Retries(Box::new(move |topic| clients.lock().consumers(&group)?.filter(connection, topic))))
}

fn no_tags(expression: &str) -> OperationError {
    let remark = format!("parse the consumer's subscription failed: `{}`", proto::printable(expression));
    OperationError::BadExpression(remark)
}
