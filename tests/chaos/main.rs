//! Faults of real processes: a test kills, stops or restarts them, and checks what clients find afterwards.
//!
//! Each test starts its own cluster. Most have three controllers, a nameserver and three replicas of one broker set.

mod acting;
mod aliases;
mod at_random;
mod comes_back;
mod consumer_state;
mod controllers_die;
mod conversion;
mod damaged_log;
mod delayed;
mod disks;
mod dledger_groups;
mod explained;
mod fixed_roles;
mod flapping;
mod forms;
mod forwarding;
mod freeze;
mod grpc;
mod left_behind;
mod lost_metadata;
mod master_dies;
mod master_hangs;
mod members;
mod metadata_follows;
mod observers;
mod others_die;
mod partition;
mod planned_change;
mod preferred;
mod proxy;
mod recovery;
mod restored_store;
mod role_switch;
mod scenarios;
mod signed;
mod sizes;
mod slave_reads;
mod stub;
mod supervised;
mod suspicion;
mod tail_diverges;
mod timers;
mod untrusted_peers;
mod vanished_epoch;
