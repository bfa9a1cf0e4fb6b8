//! Decides who may send which request: RocketMQ's access control 2.0 (users and policies) and 1.0 (`plain_acl.yml`).
//!
//! Begin with [`Rules::admit`] for 2.0 and [`PlainAcl::admit`] for 1.0. [`permissions_of`] says what a request needs,
//! for both. Users and their access control lists are in a [`Directory`]. The crate is pure, except for
//! [`PlainAclFiles`], which reads and writes the files of 1.0.

mod acl;
mod directory;
mod permissions;
mod plain_acl;
mod refused;
mod resource;
mod rules;
mod user;

pub use acl::{Acl, Action, Decision, Entry, PolicyType};
pub use directory::{Change, Directory};
pub use permissions::{Call, Check, Received, only_reads, permissions_of};
pub use plain_acl::{Edit, PlainAcl, PlainAclError, PlainAclFiles, PlainRefusal};
pub use refused::Refused;
pub use resource::{Resource, ResourceType};
pub use rules::{Authorization, Caller, Refusal, Rules, Whitelist};
pub use user::{User, UserStatus, UserType};
