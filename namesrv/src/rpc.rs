//! Answers RocketMQ's requests: decodes each, makes one call on the tables, and encodes the answer. Each family of
//! requests has one file. Begin with [`Nameserver::read`] and [`Nameserver::change`].
//!
//! Codes and remarks are those of Java's nameserver, even where they make little sense. So Java's brokers, clients and
//! mqadmin see no difference.

mod admin;
mod broker;
mod kv;
mod peer;
mod route;
mod settings;

use crate::config::Config;
use crate::kv::KvConfig;
use crate::route::{Asker, RouteTable, Rules};
use proto::Millis;
use proto::code::{request, response};
use proto::header::HeaderError;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) use broker::Registering;
pub(crate) use peer::{INSTANCE, Peer};

/// Everything a nameserver knows. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nameserver {
    pub(crate) config: Config,
    pub(crate) table: RouteTable,
    pub(crate) kv: Arc<KvConfig>,
    /// Grows with each change of `config`, `kv` and `peers`.
    pub(crate) settings_revision: u64,
    /// What operators have changed in `config` since the start.
    pub(crate) changed: BTreeMap<String, String>,
    /// When the process began to serve.
    pub(crate) started: Millis,
    /// See [`INSTANCE`].
    pub(crate) instance: String,
    pub(crate) peers: Vec<Peer>,
}

/// An answer, and the file that must be written before the answer is sent.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) command: Frame,
    pub(crate) save: Option<Save>,
}

/// A small file that must survive a crash. If writing it fails, the answer becomes an error that says so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Save {
    pub(crate) path: PathBuf,
    pub(crate) content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Whole(Vec<u8>),
    /// All key-value settings.
    KeyValues(Arc<KvConfig>, Keeping),
    /// Keys and values in the operator's own file, whose other lines stay.
    Settings(Vec<(String, String)>),
}

/// Whether a change fails if it cannot be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeping {
    Required,
    /// RocketMQ's nameserver makes this change without a file. So it succeeds, with a remark.
    IfPossible,
}

type Result<T = Frame> = std::result::Result<T, HeaderError>;

impl From<Frame> for Answer {
    fn from(command: Frame) -> Answer {
        Answer { command, save: None }
    }
}

impl Nameserver {
    /// Changes whenever the answer to a question may change.
    pub(crate) fn revision(&self) -> (u64, u64) {
        (self.table.revision, self.settings_revision)
    }

    /// Answers a question; `None` for a request that changes something.
    pub(crate) fn read(&self, now: Millis, asker: Asker, command: &Frame) -> Option<Frame> {
        use request::*;
        let answer = match command.code {
            GET_ROUTEINFO_BY_TOPIC => self.route_info(now, asker, command),
            GET_NAMESRV_CONFIG => Ok(self.get_config()),
            GET_KV_CONFIG => self.get_kv(command),
            GET_KVLIST_BY_NAMESPACE => self.list_kv(command),
            GET_BROKER_MEMBER_GROUP => self.broker_member_group(command),
            GET_BROKER_CLUSTER_INFO => Ok(self.cluster_info(asker)),
            GET_ALL_TOPIC_LIST_FROM_NAMESERVER => Ok(self.all_topics()),
            GET_TOPICS_BY_CLUSTER => self.topics_by_cluster(command),
            GET_SYSTEM_TOPIC_LIST_FROM_NS => Ok(self.system_topics(asker)),
            GET_UNIT_TOPIC_LIST | GET_HAS_UNIT_SUB_TOPIC_LIST | GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST => {
                Ok(self.unit_topics(command))
            }
            _ => return None,
        };
        Some(answer.unwrap_or_else(refused))
    }

    /// Executes a request that is neither a question nor a registration.
    pub(crate) fn change(&mut self, now: Millis, message: &Frame) -> Answer {
        use request::*;
        let answer = match message.code {
            PUT_KV_CONFIG => self.put_kv(message),
            DELETE_KV_CONFIG => self.delete_kv(message),
            UPDATE_NAMESRV_CONFIG => Ok(self.update_config(message)),
            UNREGISTER_BROKER => self.unregister_broker(now, message).map(Answer::from),
            BROKER_HEARTBEAT => self.broker_heartbeat(now, message).map(Answer::from),
            QUERY_DATA_VERSION => self.query_data_version(now, message).map(Answer::from),
            REGISTER_TOPIC_IN_NAMESRV => self.register_topic(message).map(Answer::from),
            WIPE_WRITE_PERM_OF_BROKER => self.wipe_write_permission(message),
            ADD_WRITE_PERM_OF_BROKER => self.add_write_permission(message),
            DELETE_TOPIC_IN_NAMESRV => self.delete_topic(message),
            // The snapshot for questions does not follow the leases.
            BATON_PEER_ROUTES => Ok(self.peer_routes(now, message).into()),
            other => {
                let remark = format!(" request type {other} not supported");
                Ok(Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, remark).into())
            }
        };
        answer.unwrap_or_else(|error| refused(error).into())
    }

    fn rules(&self) -> Rules {
        Rules {
            delete_topic_with_registration: self.config.delete_topic_with_broker_registration,
            support_acting_master: self.config.support_acting_master,
        }
    }
}

/// Java answers a missing field with code 1 and the text of a NullPointerException. This answer names the field
/// instead.
fn refused(error: HeaderError) -> Frame {
    Frame::error(response::SYSTEM_ERROR, error.to_string())
}

fn success() -> Frame {
    Frame::response(response::SUCCESS)
}

#[cfg(test)]
mod tests;
