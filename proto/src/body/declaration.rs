//! A cluster's declaration as the controllers keep it, and as tools see it.

use crate::Millis;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most bytes of the entries in one request or answer, and so in one Raft entry. An election waits behind it.
pub const DECLARATION_BATCH: usize = 256 << 10;

/// An entry whose meaning only brokers know. It replaces one with a lower version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpaqueEntry {
    pub key: Arc<str>,
    pub version: u64,
    pub value: Arc<str>,
}

impl OpaqueEntry {
    pub fn bytes(&self) -> usize {
        const FIELDS: usize = 48;
        self.key.len() + self.value.len() + FIELDS
    }

    pub fn key_of_set(name: &str) -> String {
        format!("set/{name}")
    }

    /// All that controllers understand of an entry, so that their alerts forget such a set.
    pub fn retires_set(&self) -> bool {
        &*self.value == r#"{"set":"retired"}"#
    }
}

/// A place in the order in which the controllers have taken entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclarationCursor {
    /// When the controllers took their first entry. Those that have lost the declaration begin another lineage.
    pub lineage: i64,
    pub sequence: u64,
}

/// Body of BATON_DECLARE (31013).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeclareRequest {
    pub broker_name: String,
    pub boot_id: String,
    pub after: DeclarationCursor,
    pub action: DeclareAction,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum DeclareAction {
    /// Writes all of these or none, and reads. The list may be empty.
    Exchange(Vec<OpaqueEntry>),
    /// Waits so long for an entry behind the cursor. The answer has only the newest cursor.
    Wait(Millis),
}

/// Its answer: the next entries behind the request's cursor, or from the beginning if that is of another lineage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeclarationPage {
    pub entries: Vec<OpaqueEntry>,
    pub cursor: DeclarationCursor,
    pub has_more: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SetState {
    /// It adds its own tables to the declaration.
    Joining,
    Serving,
    /// Producers are led away from it. It still takes the sends that old routes bring.
    Retiring,
    /// It takes no sends, and nobody misses it.
    Retired,
}

/// A request to BATON_WATCH_ROLE (31060) with this field gets [`DeclaredSets`] in place of the role.
pub const WITH_SETS: &str = "batonWithSets";
/// With this field DELETE_TOPIC_IN_BROKER (215) is for all sets of the cluster, also for those that are away.
pub const IN_ALL_SETS: &str = "batonInAllSets";
/// Says whether the topics of UPDATE_AND_CREATE_TOPIC_LIST (18) are also for each set that joins later.
pub const ON_EVERY_SET: &str = "batonOnEverySet";
/// In the answer to GET_TOPIC_CONFIG (351): the declared sets of the topic, separated by commas.
pub const PLACED_ON: &str = "batonPlacedOn";
/// With this field a list of topics or groups is checked, and nothing is changed.
pub const CHECK_ONLY: &str = "batonCheckOnly";

/// By name. Empty if the cluster has no declaration.
pub type DeclaredSets = BTreeMap<String, SetState>;

/// Body of BATON_DECLARE_SET (31028).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeclareSetRequest {
    pub broker_name: String,
    pub state: SetState,
}

/// Answer to BATON_DECLARATION (31027).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeclarationSummary {
    pub sets: DeclaredSets,
    /// The topics that each new set gets.
    pub on_every_set: BTreeSet<String>,
    /// The users that the broker's file names. They cannot be deleted.
    pub own_users: BTreeSet<String>,
    /// What the sets disagree about, such as `user/shop`, with the sets that agree among themselves.
    pub differences: BTreeMap<String, Vec<Vec<String>>>,
}
