//! Decides who may send which request: RocketMQ's access control 2.0 (users and policies) and 1.0 (`plain_acl.yml`).
//!
//! Admission returns a [`Principal`], which only this crate can make. Begin with [`Rules::admit`] for 2.0,
//! [`PlainAcl::admit`] for 1.0, and [`Principal::by_secret`] for the shared secret. [`permissions_of`] says what a
//! request needs. Users and their access control lists are in a [`Directory`]. The decisions are pure.
//! [`PlainAclFiles`] reads and writes the files of 1.0, and [`audit`] writes the audit log.

mod acl;
pub mod audit;
mod directory;
mod permissions;
mod plain_acl;
mod principal;
mod refused;
mod resource;
mod rules;
mod user;

pub use acl::{Acl, Action, Decision, Entry, PolicyType};
pub use directory::{Change, Directory};
pub use permissions::{Call, Check, Received, only_reads, permissions_of};
pub use plain_acl::{Edit, PlainAcl, PlainAclError, PlainAclFiles, PlainRefusal};
pub use principal::Principal;
pub use refused::Refused;
pub use resource::{Resource, ResourceType};
pub use rules::{Authorization, Refusal, Rules, Whitelist};
pub use user::{User, UserStatus, UserType};
