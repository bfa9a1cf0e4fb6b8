//! What the broker does with nameservers, with the other replicas of its set, and with other broker sets.

pub(crate) mod acting;
pub(crate) mod address_check;
pub(crate) mod copies;
pub(crate) mod long_answers;
pub(crate) mod nameservers;
pub(crate) mod other_brokers;
pub(crate) mod other_sets;
pub(crate) mod queue_tables;
pub(crate) mod registration;
pub(crate) mod repair;
pub(crate) mod silent_slaves;
pub(crate) mod sync;
pub(crate) mod topology;
