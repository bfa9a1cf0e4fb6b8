//! Handles requests about the accounts of access control 1.0, which tools of RocketMQ 4 send:
//! UPDATE_AND_CREATE_ACL_CONFIG (50) to GET_BROKER_CLUSTER_ACL_CONFIG (54).

use super::work::blocking;
use crate::access_control::{AccessControl, Accounts};
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, json, refuse, success};
use auth::{Edit, PlainAclError};
use config::Config;
use config::quotas::LongWork;
use messaging::Broker;
use node::remoting::Connection;
use proto::body::DataVersion;
use proto::code::{request, response};
use proto::header::{DeletePlainAccountRequest, PlainAclVersionResponse};
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Reads and writes files, so it runs on a blocking thread.
pub(super) fn handle(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let control = server.access_control.clone();
    blocking(&server.broker, LongWork::Tables, connection, move |broker| answer(broker, &control, &command))
}

fn answer(broker: &Broker, control: &AccessControl, command: &Frame) -> HandledNow {
    let accounts = control.accounts.as_ref().ok_or_else(|| {
        let remark = format!("request type {} needs `aclEnable=true` in the broker's file", command.code);
        refuse(response::REQUEST_CODE_NOT_SUPPORTED, remark)
    })?;
    match command.code {
        request::UPDATE_AND_CREATE_ACL_CONFIG => {
            edit(accounts, &Edit::PutAccount(header(command)?), response::UPDATE_AND_CREATE_ACL_CONFIG_FAILED)
        }
        request::DELETE_ACL_CONFIG => {
            let request: DeletePlainAccountRequest = header(command)?;
            edit(accounts, &Edit::DeleteAccount(request.access_key), response::DELETE_ACL_CONFIG_FAILED)
        }
        request::UPDATE_GLOBAL_WHITE_ADDRS_CONFIG => edit(
            accounts,
            &Edit::PutGlobalAddresses(header(command)?),
            response::UPDATE_GLOBAL_WHITE_ADDRS_CONFIG_FAILED,
        ),
        request::GET_BROKER_CLUSTER_ACL_INFO => versions(broker, accounts),
        _ => all(&broker.config, accounts),
    }
}

/// Nobody sees the shared secret, which also opens controllers and nameservers.
fn all(config: &Config, accounts: &Accounts) -> HandledNow {
    let mut all = accounts.files.lock().config().map_err(unreadable)?;
    let secret = config.secret().unwrap_or_default().map(|it| it.keys());
    for account in &mut all.plain_access_configs {
        if secret.iter().flat_map(|it| it.accepted()).any(|it| it == account.secret_key) {
            node::properties::HIDDEN.clone_into(&mut account.secret_key);
        }
    }
    Ok(json(&all))
}

fn edit(accounts: &Accounts, edit: &Edit, failed: i32) -> HandledNow {
    accounts.edit(edit).map(|()| success()).map_err(|error| refuse(failed, format!("{error:#}")))
}

fn versions(broker: &Broker, accounts: &Accounts) -> HandledNow {
    let files = accounts.files.lock();
    let (main, versions) = (files.main(), files.versions().map_err(unreadable)?);
    let of_main = versions.iter().find(|it| it.0 == main).map_or_else(DataVersion::default, |it| it.1);
    let all: BTreeMap<_, _> = versions.into_iter().map(|(path, it)| (path.display().to_string(), it)).collect();
    Ok(success().with_header(&PlainAclVersionResponse {
        version: text(&of_main),
        all_acl_file_version: text(&all),
        broker_name: broker.config.broker_name.clone(),
        broker_addr: broker.replica.address.clone(),
        cluster_name: broker.config.broker_cluster_name.clone(),
    }))
}

fn text(value: &impl serde::Serialize) -> String {
    String::from_utf8_lossy(&proto::json::to_vec(value)).into_owned()
}

fn unreadable(error: PlainAclError) -> Frame {
    refuse(response::SYSTEM_ERROR, error.to_string())
}
