//! Decides which topic a send goes to, and what has to happen before it can be appended there.

use super::pop_retry;
use super::request::{SendOrigin, SendRequest};
use crate::{Sends, deduplication};
use catalog::{Change, Settings};
use config::Config;
use config::error::{OperationError, group_missing, topic_missing};
use futures_util::future::BoxFuture;
use groups::created_for;
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::properties;
use proto::topic::{self, perm};
use std::sync::Arc;
use topics::{CreationKind, check_group_name};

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
/// retry.
pub type Prerequisite = BoxFuture<'static, Result<(), OperationError>>;

pub fn check_size(config: &Config, bytes: usize) -> Result<(), OperationError> {
    let limit = config.max_message_size;
    let why = || format!("the message is illegal: body of {bytes} bytes, at most {limit}");
    if bytes > limit { Err(OperationError::IllegalMessage(why())) } else { Ok(()) }
}

impl Send {
    /// Makes the first checks, and decides which topic the message goes to.
    pub(super) fn new(sends: &Sends, request: SendRequest, origin: SendOrigin) -> Result<Send, OperationError> {
        let replica = &sends.replica;
        let send = &request;
        let is_order = || replica.catalog.settings().topics.config(&send.topic).is_some_and(|it| it.order);
        let live = replica.live();
        check_size(&live, send.body.len())?;
        if replica.is_retired() || (!perm::is_writeable(live.broker_permission) && is_order()) {
            let address = &replica.address;
            return Err(OperationError::Forbidden(format!("the broker[{address}] sending message is forbidden")));
        }
        let is_pop_retry = pop_retry::is_pop_retry(replica, send)?;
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
        Send { request, origin, topic, dead_letter: false, is_pop_retry }.routed(sends)
    }

    /// A message that its group failed to consume too often goes to the group's dead-letter topic.
    fn routed(mut self, sends: &Sends) -> Result<Send, OperationError> {
        let replica = &sends.replica;
        let Some(group) = self.request.topic.strip_prefix(topic::RETRY_PREFIX) else { return Ok(self) };
        if self.request.is_batch {
            return Err(OperationError::IllegalMessage("batch request does not support retry group".into()));
        }
        if self.is_pop_retry {
            return Ok(self);
        }
        check_group_name(replica, group)?;
        let settings = replica.catalog.settings();
        let known = settings.groups.get(group);
        if known.is_none() && !replica.live().auto_create_subscription_group {
            return Err(group_missing(group));
        }
        // A consumer asks for a delay, or counts an attempt. An operator who sends a dead letter again does neither.
        let given = &self.request.properties;
        if self.request.attempts == 0 && properties::get(given, properties::DELAY).is_none() {
            if let Some(retry) = pop_retry::for_dead_letter(sends, group, given)? {
                (self.request.group, self.request.queue_id) = (group.to_owned(), 0);
                (self.topic, self.is_pop_retry) = (retry, true);
            }
            return Ok(self);
        }
        let limit = retries::max_retries(known.map(Arc::as_ref), self.request.max_attempts);
        // A group that locks queues consumes in order. It sends a message back only after its last try.
        let ordered = replica.catalog.read(|progress| progress.locks().is_group_locked(monotonic_ms(), group));
        if self.request.attempts > limit || ordered {
            self.topic = topic::dlq_topic(group);
            self.dead_letter = true;
        }
        Ok(self)
    }

    /// Whether the send has to wait for its [`Send::prerequisite`].
    pub(super) fn must_wait(&self, sends: &Sends, settings: &Settings) -> bool {
        let is_ready = settings.topics.get(&self.topic).is_some_and(|topic| {
            sends.topics.is_queue_replicated(&self.topic, self.request.queue_id, topic.created)
                && !deduplication::awaits_transactions(sends, &topic.config, &self.request)
        });
        !is_ready && !self.origin.has_waited
    }

    pub(super) fn prerequisite(self, sends: &Arc<Sends>, settings: &Settings) -> Result<Prerequisite, OperationError> {
        let changes = match settings.topics.get(&self.topic) {
            None => Some(self.creation(sends, settings)?),
            Some(topic) if sends.topics.is_queue_replicated(&self.topic, self.request.queue_id, topic.created) => None,
            // An empty change waits for every settings version before it.
            Some(_) => Some(Vec::new()),
        };
        let sends = sends.clone();
        Ok(Box::pin(async move {
            if let Some(changes) = changes {
                sends.topics.change(changes).await?;
            }
            let topic = sends.replica.catalog.settings().topics.get(&self.topic).cloned();
            if topic.is_some_and(|topic| deduplication::awaits_transactions(&sends, &topic.config, &self.request)) {
                sends.transactions.until_loaded().await;
            }
            Ok(())
        }))
    }

    /// The changes that create the send's topic.
    fn creation(&self, sends: &Sends, settings: &Settings) -> Result<Vec<Change>, OperationError> {
        let replica = &sends.replica;
        let mut changes = Vec::new();
        // With an old route a producer of another cluster may come here, and its consumers never do. Where the topic
        // exists, the name does not count: Java's asynchronous retry keeps that of the set which it has tried first.
        replica.check_set(&self.request.broker_set).map_err(OperationError::Unavailable)?;
        let group = if self.is_pop_retry { Some(&*self.request.group) } else { topic::group_of(&self.topic) };
        match group {
            Some(group) => {
                let may_be_new = replica.live().auto_create_subscription_group && topic::validate_group(group).is_ok();
                if may_be_new && settings.groups.get(group).is_none() {
                    check_group_name(replica, group)?;
                    changes.push(Change::CreateGroup(catalog::groups::auto_created(group)));
                }
                changes.push(Change::CreateTopic(created_for(replica, group, self.topic.clone(), 1)));
            }
            None => {
                // The usual template may still exist from a start with another setting.
                let is_allowed =
                    |name| name != topic::AUTO_CREATE_TOPIC_KEY_TOPIC || replica.live().auto_create_topic_enable;
                let missing = || topic_missing(&self.topic);
                let template =
                    self.request.template.as_ref().filter(|template| is_allowed(&template.name)).ok_or_else(missing)?;
                let created =
                    settings.topics.auto_created(&self.topic, &template.name, template.queues).ok_or_else(missing)?;
                let topic_sys_flag = i32::from(template.is_unit);
                changes.push(Change::CreateTopic(TopicConfig { topic_sys_flag, ..created }));
            }
        }
        let allowed = sends.topics.may_create(self.origin.from, CreationKind::Topic, &self.topic);
        allowed.map_err(|error| OperationError::TopicNotCreated(error.to_string()))?;
        Ok(changes)
    }
}
