//! Decides which topic a send goes to, and what has to happen before it can be appended there.

use super::pop_retry;
use super::request::{SendOrigin, SendRequest};
use crate::broker::Broker;
use crate::config::Config;
use crate::error::{OperationError, group_missing, topic_missing};
use crate::produce::deduplication;
use crate::quotas::creations::CreationKind;
use crate::settings::on_demand::{check_group_name, may_create};
use catalog::{Change, Settings, groups};
use futures_util::future::BoxFuture;
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::properties;
use proto::topic::{self, perm};
use std::sync::Arc;

/// A send that has passed its first checks.
pub(super) struct Send {
    pub request: SendRequest,
    pub origin: SendOrigin,
    /// The topic that the message goes to: the request's, or a dead-letter topic.
    pub topic: String,
    pub dead_letter: bool,
    /// See [`pop_retry`].
    pub is_pop_retry: bool,
}

/// Ends when a send may be appended: its topic exists on every slave (S13), and its master can tell whether it is a
/// repeat.
pub type Prerequisite = BoxFuture<'static, Result<(), OperationError>>;

pub fn check_size(config: &Config, bytes: usize) -> Result<(), OperationError> {
    let limit = config.max_message_size;
    let why = || format!("the message is illegal: body of {bytes} bytes, at most {limit}");
    if bytes > limit { Err(OperationError::IllegalMessage(why())) } else { Ok(()) }
}

impl Send {
    /// Makes the first checks, and decides which topic the message goes to.
    pub(super) fn new(broker: &Broker, request: SendRequest, origin: SendOrigin) -> Result<Send, OperationError> {
        let send = &request;
        let is_order = |it: &Broker| it.catalog.settings().topics.config(&send.topic).is_some_and(|it| it.order);
        let live = broker.live();
        check_size(&live, send.body.len())?;
        if broker.is_retired() || (!perm::is_writeable(live.broker_permission) && is_order(broker)) {
            let address = &broker.address;
            return Err(OperationError::Forbidden(format!("the broker[{address}] sending message is forbidden")));
        }
        let is_pop_retry = pop_retry::is_pop_retry(broker, send)?;
        // With `enableRetryTopicV2` the retry topic of a pop has a `+` in its name.
        if let Err(error) = topic::validate_topic(&send.topic)
            && !is_pop_retry
        {
            return Err(OperationError::InvalidArgument(error.to_string()));
        }
        if !topic::is_send_allowed(&send.topic) {
            return Err(OperationError::Forbidden(format!("Sending message to topic[{}] is forbidden.", send.topic)));
        }
        let topic = send.topic.clone();
        Send { request, origin, topic, dead_letter: false, is_pop_retry }.routed(broker)
    }

    /// A message that its group failed to consume too often goes to the group's dead-letter topic.
    fn routed(mut self, broker: &Broker) -> Result<Send, OperationError> {
        let Some(group) = self.request.topic.strip_prefix(topic::RETRY_PREFIX) else { return Ok(self) };
        if self.request.is_batch {
            return Err(OperationError::IllegalMessage("batch request does not support retry group".into()));
        }
        if self.is_pop_retry {
            return Ok(self);
        }
        check_group_name(broker, group)?;
        let settings = broker.catalog.settings();
        let known = settings.groups.get(group);
        if known.is_none() && !broker.live().auto_create_subscription_group {
            return Err(group_missing(group));
        }
        // A consumer asks for a delay, or counts an attempt. An operator who sends a dead letter again does neither.
        let given = &self.request.properties;
        if self.request.attempts == 0 && properties::get(given, properties::DELAY).is_none() {
            if let Some(retry) = pop_retry::for_dead_letter(broker, group, given)? {
                (self.request.group, self.request.queue_id) = (group.to_owned(), 0);
                (self.topic, self.is_pop_retry) = (retry, true);
            }
            return Ok(self);
        }
        let own_limit = self.request.max_attempts;
        let limit = own_limit.unwrap_or_else(|| known.map_or(16, |it| it.retry_max_times));
        // A group that locks queues consumes in order. It sends a message back only after its last try.
        let ordered = broker.catalog.read(|progress| progress.locks().is_group_locked(monotonic_ms(), group));
        if self.request.attempts > limit || ordered {
            self.topic = topic::dlq_topic(group);
            self.dead_letter = true;
        }
        Ok(self)
    }

    /// Whether the send has to wait for its [`Send::prerequisite`].
    pub(super) fn must_wait(&self, broker: &Broker, settings: &Settings) -> bool {
        let is_ready = settings.topics.get(&self.topic).is_some_and(|topic| {
            broker.is_queue_replicated(&self.topic, self.request.queue_id, topic.created)
                && deduplication::awaited_mastership(broker, &topic.config, &self.request).is_none()
        });
        !is_ready && !self.origin.has_waited
    }

    pub(super) fn prerequisite(
        self,
        broker: &Arc<Broker>,
        settings: &Settings,
    ) -> Result<Prerequisite, OperationError> {
        let changes = match settings.topics.get(&self.topic) {
            None => Some(self.creation(broker, settings)?),
            Some(topic) if broker.is_queue_replicated(&self.topic, self.request.queue_id, topic.created) => None,
            // An empty change waits for every settings version before it.
            Some(_) => Some(Vec::new()),
        };
        let broker = broker.clone();
        Ok(Box::pin(async move {
            if let Some(changes) = changes {
                broker.change(changes).await?;
            }
            let topic = broker.catalog.settings().topics.get(&self.topic).cloned();
            let awaited = topic.and_then(|it| deduplication::awaited_mastership(&broker, &it.config, &self.request));
            if let Some(mastership) = awaited {
                mastership.transactions.until_read().await;
            }
            Ok(())
        }))
    }

    /// The changes that create the send's topic.
    fn creation(&self, broker: &Broker, settings: &Settings) -> Result<Vec<Change>, OperationError> {
        let mut changes = Vec::new();
        // With an old route a producer of another cluster may come here, and its consumers never do. Where the topic
        // exists, the name does not count: Java's asynchronous retry keeps that of the set which it has tried first.
        broker.check_set(&self.request.broker_set).map_err(OperationError::Unavailable)?;
        let group = if self.is_pop_retry { Some(&*self.request.group) } else { topic::group_of(&self.topic) };
        match group {
            Some(group) => {
                let may_be_new = broker.live().auto_create_subscription_group && topic::validate_group(group).is_ok();
                if may_be_new && settings.groups.get(group).is_none() {
                    check_group_name(broker, group)?;
                    changes.push(Change::CreateGroup(groups::auto_created(group)));
                }
                changes.push(Change::CreateTopic(crate::waiting::pop::created_for(
                    broker,
                    group,
                    self.topic.clone(),
                    1,
                )));
            }
            None => {
                // The usual template may still exist from a start with another setting.
                let is_allowed =
                    |name| name != topic::AUTO_CREATE_TOPIC_KEY_TOPIC || broker.live().auto_create_topic_enable;
                let missing = || topic_missing(&self.topic);
                let template =
                    self.request.template.as_ref().filter(|template| is_allowed(&template.name)).ok_or_else(missing)?;
                let created =
                    settings.topics.auto_created(&self.topic, &template.name, template.queues).ok_or_else(missing)?;
                let topic_sys_flag = i32::from(template.is_unit);
                changes.push(Change::CreateTopic(TopicConfig { topic_sys_flag, ..created }));
            }
        }
        let allowed = may_create(broker, self.origin.from, CreationKind::Topic, &self.topic);
        allowed.map_err(|error| OperationError::TopicNotCreated(error.to_string()))?;
        Ok(changes)
    }
}
