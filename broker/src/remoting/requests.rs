//! All facts about each request that the broker serves: its handler, who may send and answer it, and how it counts.
//! Begin with [`of`]. [`forwarding::treatment`] says which of them may be repeated, for slaves and proxies alike.

use super::{
    accounts, assignment, backlog, care, cleaning, clients, configuration, connections, declaration, deletions, groups,
    ha, lite_topics, locks, packs, progress, queries, queues, relays, runtime, slave_sync, statistics, topics,
    truncated, unserved, users,
};
use crate::forward::{ClientRequest, Fallback, Forwarding};
use crate::server::Server;
use crate::wire::{Handled, HandledNow, consume, produce};
use auth::Principal;
use config::quotas::LongWork;
use messaging::Broker;
use node::remoting::Connection;
use proto::code::request::*;
use proto::remoting::Frame;
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(crate) struct RequestRow {
    pub handler: Handler,
    /// `None` if every replica answers it itself.
    pub forwarding: Option<Forwarding>,
    /// Whether only controllers and slaves of this set may send it. Its sender could make this broker a slave, stop its
    /// writes, or copy its messages, topics and groups.
    pub is_for_replicas: bool,
    /// Whether anybody may send it, because it tells no more than a health check and gives no right.
    pub is_public: bool,
    /// Whether it has offsets, which mean other messages in another broker set.
    pub has_offsets: bool,
    pub on_close: OnClose,
    pub exemption: Exemption,
    /// The label of its latency; `None` if it may be held. Most share one, so that peers cannot create metrics.
    pub metric: Option<&'static str>,
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    /// Neither changes settings nor waits for anything.
    Now(fn(&Broker, &Frame) -> HandledNow),
    /// Runs on a blocking thread.
    Blocking(LongWork, fn(&Broker, &Frame) -> HandledNow),
    Later(fn(&Arc<Broker>, &Frame) -> Handled),
    /// Needs the connection, or more of the process than the broker.
    Connected(fn(&Arc<Server>, &Arc<Connection>, Frame) -> Handled),
    /// Like `Connected`, and depends on who has sent the request.
    WithPrincipal(fn(&Arc<Server>, &Arc<Connection>, &Principal, Frame) -> Handled),
    /// Keeps the request, so that the next master can repeat it.
    Repeatable(fn(&Arc<Server>, ClientRequest) -> Handled),
    /// Keeps the order of its connection, also across a change of the master.
    Send,
}

/// What becomes of a request whose connection closes before it is done.
#[derive(Clone, Copy)]
pub(crate) enum OnClose {
    Cancel,
    /// A sender that has waited for an answer knows that it got none.
    FinishOneWay,
    Finish,
}

/// When a request does not count for its peer's quota. One that is refused as illegal always counts.
#[derive(Clone, Copy)]
pub(crate) enum Exemption {
    Never,
    Always,
    OnSuccess,
    WithMessages,
}

const PLAIN: Forwarding = Forwarding::PLAIN;
const WAITING: Forwarding = Forwarding { waits_for_clients: true, ..PLAIN };
const READ: Forwarding = Forwarding { fallback: Fallback::AnySlave, ..PLAIN };
const OFFSET: Forwarding = Forwarding { is_about_progress: true, keeps_order: true, ..READ };
const GROUP_STATE: Forwarding = Forwarding { fallback: Fallback::ActingSlave, ..PLAIN };
const LOCK: Forwarding = Forwarding { keeps_order: true, ..GROUP_STATE };
const RECEIPT: Forwarding = Forwarding { is_about_progress: true, ..GROUP_STATE };
const POP: Forwarding = Forwarding { waits_for_clients: true, is_waiting_read: true, ..RECEIPT };

/// Only the master has the newest consumer offsets, queue locks and ends of queues. It also knows all consumers of a
/// group. A replica that has just started knows few of them, and a consumer that believed it would take the others'
/// queues. Most changes by operators are not forwarded, because their tools know the master.
pub(crate) fn of(code: i32) -> RequestRow {
    use Exemption::{Always, OnSuccess, WithMessages};
    use Handler::{Blocking, Connected, Later, Now, Repeatable, WithPrincipal};
    use LongWork::{LogReads, Peeks, Queries, Statistics, Tables};
    use OnClose::{Finish, FinishOneWay};
    let send = RequestRow { on_close: FinishOneWay, exemption: Always, ..master(Handler::Send, PLAIN) };
    let held = |it| RequestRow { exemption: WithMessages, metric: None, ..it };
    let offset = |handler| RequestRow { has_offsets: true, ..master(handler, OFFSET) };
    let for_replicas = |handler| RequestRow { is_for_replicas: true, ..any(handler) };
    match code {
        SEND_MESSAGE => send.named("send_message"),
        SEND_MESSAGE_V2 => send.named("send_message_v2"),
        SEND_BATCH_MESSAGE => send.named("send_batch_message"),
        SEND_REPLY_MESSAGE | SEND_REPLY_MESSAGE_V2 => {
            RequestRow { exemption: Always, ..master(Connected(super::reply::reply), WAITING) }
        }
        // Its refusal may come seconds later. The C++ client hangs up after 3 s, and up to 1.2.4 forgets the message.
        CONSUMER_SEND_MSG_BACK => {
            let row = master(Later(produce::send_back), RECEIPT);
            RequestRow { has_offsets: true, on_close: Finish, exemption: OnSuccess, ..row }
                .named("consumer_send_msg_back")
        }
        END_TRANSACTION => {
            RequestRow { on_close: FinishOneWay, exemption: Always, ..master(Repeatable(produce::end), PLAIN) }
        }
        RECALL_MESSAGE => master(Repeatable(produce::recall), PLAIN),
        RESUME_CHECK_HALF_MESSAGE => any(Later(produce::resume)),

        PULL_MESSAGE | LITE_PULL_MESSAGE => held(RequestRow { has_offsets: true, ..any(Connected(consume::pull)) }),
        QUERY_CONSUMER_OFFSET => offset(Connected(consume::query_offset)).named("query_consumer_offset"),
        UPDATE_CONSUMER_OFFSET => RequestRow { on_close: FinishOneWay, ..offset(Repeatable(consume::update_offset)) }
            .named("update_consumer_offset"),
        GET_MAX_OFFSET => master(Connected(queues::max_offset), READ),
        GET_MIN_OFFSET => master(Now(queues::min_offset), READ),
        SEARCH_OFFSET_BY_TIMESTAMP => master(Later(queues::offset_by_time), READ),
        GET_CONSUMER_LIST_BY_GROUP => master(Connected(clients::consumer_list), READ),
        QUERY_ASSIGNMENT => master(Connected(assignment::query), READ),
        LOCK_BATCH_MQ => master(Repeatable(locks::lock), LOCK).named("lock_batch_mq"),
        UNLOCK_BATCH_MQ => RequestRow { on_close: FinishOneWay, ..master(Repeatable(locks::unlock), LOCK) },

        POP_MESSAGE => held(master(Repeatable(consume::pop), POP)),
        POP_LITE_MESSAGE => held(master(Repeatable(consume::pop), Forwarding { fallback: Fallback::Nobody, ..POP })),
        LITE_SUBSCRIPTION_CTL => master(Now(consume::subscribe_lite), PLAIN),
        ACK_MESSAGE => RequestRow { exemption: Always, ..master(Repeatable(consume::ack), RECEIPT) },
        // Its JSON takes long to read.
        BATCH_ACK_MESSAGE => RequestRow { exemption: OnSuccess, ..master(Repeatable(consume::ack_batch), RECEIPT) },
        CHANGE_MESSAGE_INVISIBLETIME => {
            RequestRow { exemption: Always, ..master(Repeatable(consume::change_invisible_time), RECEIPT) }
        }
        BATON_RENEW_MESSAGE => RequestRow { exemption: Always, ..master(Repeatable(consume::renew), RECEIPT) },
        BATON_DEAD_LETTER => RequestRow { exemption: OnSuccess, ..master(Repeatable(consume::dead_letter), RECEIPT) },
        NOTIFICATION => {
            let forwarding = Forwarding { waits_for_clients: true, is_waiting_read: true, ..GROUP_STATE };
            RequestRow { metric: None, ..master(Connected(consume::notification), forwarding) }
        }
        PEEK_MESSAGE => master(Blocking(Peeks, consume::peek), GROUP_STATE),
        POLLING_INFO => master(Now(consume::polling_info), GROUP_STATE),

        HEART_BEAT => any(WithPrincipal(clients::heartbeat)).named("heart_beat"),
        UNREGISTER_CLIENT => any(Connected(clients::unregister)),
        CHECK_CLIENT_CONFIG => any(Now(clients::check_config)),
        GET_CONSUMER_RUNNING_INFO => any(Connected(clients::running_info)),
        GET_CONSUMER_CONNECTION_LIST => any(Blocking(Statistics, connections::of_consumers)),
        GET_PRODUCER_CONNECTION_LIST => any(Blocking(Statistics, connections::of_producers)),
        GET_ALL_PRODUCER_INFO => any(Blocking(Statistics, |it, _| connections::all_producers(it))),
        QUERY_SUBSCRIPTION_BY_CONSUMER => any(Now(connections::subscription)),

        BATON_WATCH_ROLE => RequestRow { is_public: true, metric: None, ..any(Later(relays::watch_role)) },
        BATON_RELAY_HELLO => RequestRow { is_public: true, ..any(Connected(relays::hello)) },

        NOTIFY_BROKER_ROLE_CHANGED => for_replicas(Now(ha::role_changed)),
        BATON_HOLD_WRITES => for_replicas(Later(ha::hold_writes)),
        BATON_RELEASE_WRITES => for_replicas(Later(ha::release_writes)),
        BATON_LAST_HEARTBEAT => for_replicas(Later(ha::hears_master)),
        BATON_READ_LOG => for_replicas(Blocking(LogReads, ha::read_log)),
        BATON_READ_PACK => for_replicas(Connected(packs::read)),
        BATON_METADATA_SYNC => {
            RequestRow { has_offsets: true, exemption: Always, ..for_replicas(Connected(slave_sync::baton)) }
        }
        GET_BROKER_EPOCH_CACHE => any(Now(|it, _| ha::epochs(it))),
        GET_BROKER_HA_STATUS => any(Now(|it, _| ha::status(it))),
        EXCHANGE_BROKER_HA_INFO => any(Now(ha::exchange)),
        GET_ALL_CONSUMER_OFFSET => any(Blocking(Tables, slave_sync::consumer_offsets)),
        GET_ALL_DELAY_OFFSET => any(Now(|it, _| slave_sync::delay_offsets(it))),
        GET_ALL_MESSAGE_REQUEST_MODE => any(Now(|it, _| slave_sync::request_modes(it))),
        GET_TIMER_METRICS => any(Now(|it, _| slave_sync::timer_metrics(it))),
        GET_TIMER_CHECK_POINT => any(Connected(slave_sync::timer_check_point)),

        UPDATE_AND_CREATE_TOPIC => any(Later(topics::put)).named("update_and_create_topic"),
        UPDATE_AND_CREATE_TOPIC_LIST => any(Later(topics::put_list)),
        // RocketMQ's tools send this to every replica.
        DELETE_TOPIC_IN_BROKER => master(Connected(deletions::delete), PLAIN),
        BATON_UNDELETE_TOPIC => any(Connected(deletions::undelete)),
        GET_TOPIC_CONFIG => any(Now(topics::get)),
        GET_ALL_TOPIC_CONFIG => any(Blocking(Tables, topics::all)),
        GET_SYSTEM_TOPIC_LIST_FROM_BROKER => any(Now(|it, _| topics::system(it))),
        GET_TOPIC_STATS_INFO => any(Blocking(Statistics, topics::stats)),
        QUERY_TOPIC_CONSUME_BY_WHO => any(Blocking(Statistics, topics::consumed_by)),

        UPDATE_AND_CREATE_SUBSCRIPTIONGROUP => any(Later(groups::put)),
        UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => any(Later(groups::put_list)),
        DELETE_SUBSCRIPTIONGROUP => any(Later(groups::delete)),
        GET_SUBSCRIPTIONGROUP_CONFIG => any(Now(groups::get)),
        GET_ALL_SUBSCRIPTIONGROUP_CONFIG => any(Blocking(Tables, groups::all)),
        GET_CONSUME_STATS => any(Blocking(Statistics, groups::stats)),
        QUERY_TOPICS_BY_CONSUMER => any(Blocking(Statistics, groups::topics)),
        SET_MESSAGE_REQUEST_MODE => any(Later(assignment::set_mode)),
        INVOKE_BROKER_TO_RESET_OFFSET => any(Connected(progress::reset)),
        INVOKE_BROKER_TO_GET_CONSUMER_STATUS => any(Connected(progress::consumer_status)),
        CLONE_GROUP_OFFSET => any(Later(progress::clone_offsets)),
        BATON_DELETE_OFFSETS => any(Later(progress::delete_offsets)),
        QUERY_CORRECTION_OFFSET => any(Blocking(Statistics, progress::correction)),

        GET_BROKER_LITE_INFO => master(Blocking(Statistics, |it, _| lite_topics::of_broker(it)), PLAIN),
        GET_PARENT_TOPIC_INFO => master(Blocking(Statistics, lite_topics::of_parent), PLAIN),
        GET_LITE_TOPIC_INFO => master(Blocking(Statistics, lite_topics::of_topic), PLAIN),
        GET_LITE_CLIENT_INFO => master(Blocking(Statistics, lite_topics::of_client), PLAIN),
        GET_LITE_GROUP_INFO => master(Blocking(Statistics, lite_topics::of_group), PLAIN),
        TRIGGER_LITE_DISPATCH => master(Blocking(Statistics, lite_topics::dispatch), PLAIN),

        // RocketMQ's tools send these to every replica.
        AUTH_CREATE_USER | AUTH_UPDATE_USER | AUTH_DELETE_USER | AUTH_CREATE_ACL | AUTH_UPDATE_ACL
        | AUTH_DELETE_ACL => master(WithPrincipal(users::change), PLAIN),
        AUTH_GET_USER => any(WithPrincipal(users::get)),
        AUTH_LIST_USER => any(WithPrincipal(users::list)),
        AUTH_GET_ACL => any(Now(users::get_acl)),
        AUTH_LIST_ACL => any(Now(users::list_acls)),
        UPDATE_AND_CREATE_ACL_CONFIG..=GET_BROKER_CLUSTER_ACL_CONFIG => any(Connected(accounts::handle)),

        QUERY_MESSAGE => any(Connected(queries::by_key)),
        VIEW_MESSAGE_BY_ID => any(Later(queries::by_id)),
        BATON_TRACE => master(Blocking(Queries, super::trace::of_message), READ),
        BATON_GROUP_FLOW => master(Blocking(Statistics, super::trace::of_group), READ),
        CONSUME_MESSAGE_DIRECTLY => any(Connected(queries::consume_directly)),
        QUERY_CONSUME_QUEUE => any(Blocking(Queries, queues::entries)),
        GET_EARLIEST_MSG_STORETIME => any(Now(queues::earliest_time)),
        BATON_TRUNCATED_MESSAGES => any(Blocking(Queries, truncated::messages)),
        BATON_SCRUB => any(Connected(care::scrub)),
        BATON_BACKLOG => any(Blocking(Statistics, backlog::list)),
        BATON_MOVE_DEAD_LETTERS => any(Later(backlog::move_dead_letters)),
        BATON_DECLARATION => any(Blocking(Tables, declaration::summary)),
        BATON_DECLARE_SET => any(Later(declaration::set_state)),
        BATON_TOPIC_STORAGE => any(Connected(packs::storage)),
        BATON_RESTORE_TOPIC | BATON_RESTORE_STATUS => any(Connected(packs::restore_topic)),
        BATON_ARCHIVE_STATUS => any(Now(care::archive_status)),
        BATON_VERIFY_ARCHIVE => any(Now(care::verify_archive)),
        VIEW_BROKER_STATS_DATA => any(Now(statistics::view)),
        GET_BROKER_CONSUME_STATS => any(Blocking(Statistics, statistics::consumption)),
        QUERY_CONSUME_TIME_SPAN => any(Blocking(Statistics, statistics::time_span)),
        GET_BROKER_RUNTIME_INFO => any(Now(runtime::info)),
        GET_BROKER_CONFIG => any(Now(|it, _| configuration::get(it))),
        UPDATE_BROKER_CONFIG => any(Connected(configuration::update)),
        CLEAN_EXPIRED_CONSUMEQUEUE | CLEAN_UNUSED_TOPIC | DELETE_EXPIRED_COMMITLOG => any(Later(cleaning::clean)),
        _ => any(Now(|_, command| Err(unserved::refuse(command.code)))),
    }
}

/// A request that every replica answers.
fn any(handler: Handler) -> RequestRow {
    RequestRow {
        handler,
        forwarding: None,
        is_for_replicas: false,
        is_public: false,
        has_offsets: false,
        on_close: OnClose::Cancel,
        exemption: Exemption::Never,
        metric: Some("other"),
    }
}

fn master(handler: Handler, forwarding: Forwarding) -> RequestRow {
    RequestRow { forwarding: Some(forwarding), ..any(handler) }
}

impl RequestRow {
    fn named(self, metric: &'static str) -> RequestRow {
        RequestRow { metric: Some(metric), ..self }
    }
}
