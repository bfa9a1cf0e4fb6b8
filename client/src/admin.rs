//! Requests of operators: one typed call for each, to the address that the caller names.
//!
//! No request is retried, because an operator wants to know what failed. Only requests to nameservers try one after the
//! other.

mod broker;
mod consumers;
mod controller;
mod delegation;
mod messages;
mod namesrv;
mod pages;
mod planned;
mod sets;

pub use consumers::{Stacks, Subscription};
pub use controller::{Elected, Loss};

use node::remoting::{CallError, Client, ClientOptions, Signing};
use node::tls::ClientTls;
use proto::code::response;
use proto::header::{HeaderError, PackedHeader};
use proto::remoting::Frame;
use serde::de::DeserializeOwned;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct AdminOptions {
    /// `host:port` of each nameserver. May be empty if only calls with an address are used.
    pub namesrv: Vec<String>,
    /// The longest time for one request.
    pub timeout: Duration,
    /// Access key and secret for controllers and nameservers. `None`: requests are not signed.
    pub credentials: Option<(String, String)>,
    pub signing: Signing,
    /// Access key and secret for brokers. Use `None` unless brokers require signatures: nameservers give their
    /// addresses, and any process may have registered there.
    pub broker_credentials: Option<(String, String)>,
    /// `None`: connections are not encrypted.
    pub tls: Option<ClientTls>,
}

impl AdminOptions {
    /// Brokers know their users by RocketMQ's signature. They get it unless `signing` rules it out for the same keys.
    pub fn broker_signing(&self) -> Signing {
        let is_user = self.signing == Signing::Challenge || self.broker_credentials != self.credentials;
        if is_user { Signing::RocketMq } else { self.signing }
    }
}

impl Default for AdminOptions {
    fn default() -> Self {
        AdminOptions {
            namesrv: Vec::new(),
            timeout: Duration::from_secs(5),
            credentials: None,
            signing: Signing::Challenge,
            broker_credentials: None,
            tls: None,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    #[error("no nameserver is configured: give its address, host:port, with -n, --namesrv or NAMESRV_ADDR")]
    NoNameserver,
    #[error("`{address}` is no address: want host:port, as in 10.0.0.1:9876")]
    NoAddress { address: String },
    #[error("{address}: no nameserver, but something else, answers there; nameservers listen on 9876 by default")]
    OtherThanNameserver { address: String },
    #[error("{address} does not answer, or is a broker of RocketMQ or of an older Baton, for which you need mqadmin")]
    NoDelegation { address: String },
    #[error("{why}")]
    IllegalMessage { why: String },
    #[error(transparent)]
    Call(#[from] CallError),
    /// The server has answered with an error.
    #[error("{address}: request {request}: code {code}: {remark}")]
    Refused { address: String, request: i32, code: i32, remark: String },
    #[error("{address}: request {request}: the answer cannot be read: {why}")]
    Unreadable { address: String, request: i32, why: String },
    #[error(
        "{address}: no controller, but something else, answers there. Use the brokers' `controllerAddr`; \
         brokers with fixed roles have no controllers"
    )]
    NoController { address: String },
    #[error(
        "no controller at {addresses} knows a leader; check that a majority of them runs. If most are lost for good, \
         follow `Two of three disks are lost` in docs/CONTROLLER.md"
    )]
    NoLeader { addresses: String },
    #[error(
        "the controllers at {addresses} name {leader} as their leader, which does not answer there ({why}); if this \
         host reaches it at another address, add that address to the list"
    )]
    LeaderOutOfReach { addresses: String, leader: String, why: String },
}

impl AdminError {
    /// Returns the code if a server has answered with an error.
    pub fn code(&self) -> Option<i32> {
        match self {
            AdminError::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}

pub(crate) type Result<T> = std::result::Result<T, AdminError>;

/// Cheap to clone. Clones share their connections.
#[derive(Clone)]
pub struct Admin {
    options: AdminOptions,
    /// For controllers and nameservers. Their addresses come from the operator or from another controller.
    client: Client,
    brokers: Client,
    delegation: Option<delegation::Delegation>,
}

impl Admin {
    /// Needs a tokio runtime. Connects only when there is a request.
    pub fn new(options: AdminOptions) -> Admin {
        let client = |credentials: &Option<_>, signing| {
            let (credentials, tls) = (credentials.clone(), options.tls.clone());
            Client::new(ClientOptions { credentials, signing, tls, ..ClientOptions::default() })
        };
        let brokers = client(&options.broker_credentials, options.broker_signing());
        Admin { client: client(&options.credentials, options.signing), brokers, options, delegation: None }
    }

    pub fn options(&self) -> &AdminOptions {
        &self.options
    }

    pub fn namesrv(&self) -> &[String] {
        &self.options.namesrv
    }

    /// The same with another longest time for one request.
    pub fn with_timeout(&self, timeout: Duration) -> Admin {
        let mut admin = self.clone();
        admin.options.timeout = timeout;
        admin
    }

    /// Refuses what is not `host:port`, such as the name of a broker set.
    pub fn check_address(address: &str) -> Result<()> {
        match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(()),
            _ => Err(AdminError::NoAddress { address: address.to_owned() }),
        }
    }

    /// Sends a request to any address. Returns the answer even if it is an error.
    pub async fn call(&self, address: &str, request: Frame) -> Result<Frame> {
        Admin::check_address(address)?;
        let code = request.code;
        let request = self.delegated(address, request)?;
        let client = if is_for_brokers(code) { &self.brokers } else { &self.client };
        let answer = client.call(address, request, self.options.timeout).await?;
        if answer.code == response::REQUEST_CODE_NOT_SUPPORTED && is_for_nameservers(code) {
            return Err(AdminError::OtherThanNameserver { address: address.to_owned() });
        }
        Ok(answer)
    }

    /// Does the same as [`Admin::call`], and returns [`AdminError::Refused`] if the answer is an error.
    pub async fn succeed(&self, address: &str, request: Frame) -> Result<Frame> {
        let code = request.code;
        let answer = self.call(address, request).await?;
        if answer.code == response::SUCCESS {
            return Ok(answer);
        }
        let remark = answer.remark.unwrap_or_default();
        Err(AdminError::Refused { address: address.to_owned(), request: code, code: answer.code, remark })
    }

    /// Asks the nameservers in turn until one answers. Returns the answer and the nameserver's address.
    pub async fn ask_namesrv(&self, request: Frame) -> Result<(Frame, &str)> {
        let mut last = AdminError::NoNameserver;
        for address in &self.options.namesrv {
            match self.call(address, request.clone()).await {
                Ok(answer) => return Ok((answer, address)),
                Err(e) => last = e,
            }
        }
        Err(last)
    }

    async fn namesrv_body<T: DeserializeOwned>(&self, request: Frame) -> Result<T> {
        let code = request.code;
        let (answer, address) = self.ask_namesrv(request).await?;
        if answer.code != response::SUCCESS {
            let remark = answer.remark.unwrap_or_default();
            return Err(AdminError::Refused { address: address.to_owned(), request: code, code: answer.code, remark });
        }
        parse(&answer, address, code)
    }

    /// Does the same as [`Admin::succeed`], and returns the body of the answer.
    pub async fn body<T: DeserializeOwned>(&self, address: &str, request: Frame) -> Result<T> {
        let code = request.code;
        parse(&self.succeed(address, request).await?, address, code)
    }

    async fn header<H: PackedHeader>(&self, address: &str, request: Frame) -> Result<H> {
        let code = request.code;
        let answer = self.succeed(address, request).await?;
        answer.header().map_err(|e| bad_header(e, address, code))
    }
}

/// Whether the request is for a broker. All codes count as such except those known to belong to nameservers and
/// controllers. A request with a signature for brokers may reach any process that claims to be one.
fn is_for_brokers(code: i32) -> bool {
    use proto::code::request::*;
    !is_for_nameservers(code)
        && !matches!(
            code,
            GET_BROKER_MEMBER_GROUP
                | CONTROLLER_ELECT_MASTER
                | CONTROLLER_GET_METADATA_INFO
                | CONTROLLER_GET_SYNC_STATE_DATA
                | CLEAN_BROKER_DATA
                | UPDATE_CONTROLLER_CONFIG
                | GET_CONTROLLER_CONFIG
                | BATON_SWITCHOVER
                | BATON_DRAIN
                | BATON_PAUSE
                | BATON_RETIRE
                | BATON_HISTORY
                | BATON_EXPLAIN
                | BATON_CONTROLLERS
        )
}

/// Whether every nameserver knows the request.
fn is_for_nameservers(code: i32) -> bool {
    use proto::code::request::*;
    matches!(
        code,
        GET_ROUTEINFO_BY_TOPIC
            | GET_BROKER_CLUSTER_INFO
            | WIPE_WRITE_PERM_OF_BROKER
            | ADD_WRITE_PERM_OF_BROKER
            | GET_ALL_TOPIC_LIST_FROM_NAMESERVER
            | GET_TOPICS_BY_CLUSTER
            | DELETE_TOPIC_IN_NAMESRV
            | PUT_KV_CONFIG
            | GET_KV_CONFIG
            | DELETE_KV_CONFIG
            | UPDATE_NAMESRV_CONFIG
            | GET_NAMESRV_CONFIG
    )
}

fn parse<T: DeserializeOwned>(answer: &Frame, address: &str, request: i32) -> Result<T> {
    let remark = answer.remark.as_deref().filter(|_| answer.body.is_empty());
    proto::json::from_slice(&answer.body).map_err(|e| AdminError::Unreadable {
        address: address.to_owned(),
        request,
        why: remark.map_or_else(|| e.to_string(), str::to_owned),
    })
}

fn bad_header(e: HeaderError, address: &str, request: i32) -> AdminError {
    AdminError::Unreadable { address: address.to_owned(), request, why: e.to_string() }
}

#[cfg(test)]
mod tests;
