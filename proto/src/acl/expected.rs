//! Checks that a request with RocketMQ's signature has only what belongs to its code.
//!
//! The signature covers the joined values of the fields. An attacker who builds another request from a signed one must
//! put the remaining values somewhere: into a field that the code does not have, or into a body.

use super::{ACCESS_KEY, SIGNATURE};
use crate::code::request::*;
use crate::header::*;
use crate::remoting::Frame;

/// Fields that only Baton's processes add to RocketMQ's requests. These processes sign with [`crate::signature`].
const BATONS: [&str; 10] = [
    "allAckInSyncStateSet",
    "bootId",
    "brokerZone",
    "diskProbeAgeMills",
    "fence",
    "haAddress",
    "minInSyncReplicas",
    "promisedEpoch",
    "uncleanShutdown",
    "withdrawnEpoch",
];

/// Says what this request has that RocketMQ's brokers and tools never send with its code. `None` if there is nothing.
pub fn surplus(request: &Frame) -> Option<String> {
    let Some((fields, body)) = expected(request.code) else {
        return Some("RocketMQ has no request with this code that needs a signature".to_owned());
    };
    let known =
        |name: &str| [ACCESS_KEY, SIGNATURE].contains(&name) || (fields.contains(&name) && !BATONS.contains(&name));
    if let Some(name) = request.ext.keys().find(|it| !known(it)) {
        return Some(format!("it carries a field `{}`, which this code does not have", crate::printable(name)));
    }
    (body == Body::Never && !request.body.is_empty())
        .then(|| "it carries a body, which this code does not have".to_owned())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Body {
    Never,
    Possible,
}

fn expected(code: i32) -> Option<(&'static [&'static str], Body)> {
    let expected = match code {
        CONTROLLER_GET_REPLICA_INFO => (GetReplicaInfoRequest::FIELDS, Body::Never),
        CONTROLLER_GET_METADATA_INFO | GET_CONTROLLER_CONFIG => (&[][..], Body::Never),
        CONTROLLER_GET_SYNC_STATE_DATA => (&[][..], Body::Possible),
        CONTROLLER_GET_NEXT_BROKER_ID => (GetNextBrokerIdRequest::FIELDS, Body::Never),
        CONTROLLER_ALTER_SYNC_STATE_SET => (AlterSyncStateSetRequest::FIELDS, Body::Possible),
        CONTROLLER_ELECT_MASTER => (ElectMasterRequest::FIELDS, Body::Never),
        CONTROLLER_REGISTER_BROKER => (RegisterBrokerToControllerRequest::FIELDS, Body::Never),
        CONTROLLER_APPLY_BROKER_ID => (ApplyBrokerIdRequest::FIELDS, Body::Never),
        CLEAN_BROKER_DATA => (CleanBrokerDataRequest::FIELDS, Body::Never),
        UPDATE_CONTROLLER_CONFIG | UPDATE_NAMESRV_CONFIG => (&[][..], Body::Possible),
        BROKER_HEARTBEAT => (BrokerHeartbeatRequest::FIELDS, Body::Never),
        PUT_KV_CONFIG => (PutKvConfigRequest::FIELDS, Body::Never),
        DELETE_KV_CONFIG => (DeleteKvConfigRequest::FIELDS, Body::Never),
        REGISTER_BROKER => (RegisterBrokerRequest::FIELDS, Body::Possible),
        UNREGISTER_BROKER => (UnregisterBrokerRequest::FIELDS, Body::Possible),
        WIPE_WRITE_PERM_OF_BROKER | ADD_WRITE_PERM_OF_BROKER => (WritePermOfBrokerRequest::FIELDS, Body::Never),
        DELETE_TOPIC_IN_NAMESRV => (DeleteTopicInNamesrvRequest::FIELDS, Body::Never),
        REGISTER_TOPIC_IN_NAMESRV => (RegisterTopicRequest::FIELDS, Body::Possible),
        QUERY_DATA_VERSION => (QueryDataVersionRequest::FIELDS, Body::Possible),
        AUTH_CREATE_USER | AUTH_UPDATE_USER => (UserRequest::FIELDS, Body::Possible),
        AUTH_DELETE_USER | AUTH_GET_USER => (UserRequest::FIELDS, Body::Never),
        AUTH_LIST_USER => (ListUsersRequest::FIELDS, Body::Never),
        AUTH_CREATE_ACL | AUTH_UPDATE_ACL => (AclRequest::FIELDS, Body::Possible),
        AUTH_DELETE_ACL => (DeleteAclRequest::FIELDS, Body::Never),
        AUTH_GET_ACL => (AclRequest::FIELDS, Body::Never),
        AUTH_LIST_ACL => (ListAclsRequest::FIELDS, Body::Never),
        // NOTIFY_BROKER_ROLE_CHANGED (1008) is not here either, because RocketMQ's controllers never sign.
        _ => return None,
    };
    Some(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An attacker has a slave's heartbeat, and builds other requests from its parts.
    #[test]
    fn what_is_left_over_of_a_cut_request_has_no_place() {
        let mut heartbeat = Frame::request(BROKER_HEARTBEAT).with_ext("brokerName", "broker-a").with_ext("epoch", 3);
        crate::acl::sign(&mut heartbeat, "ak", "12345678");
        assert_eq!(surplus(&heartbeat), None);
        let cut = |code| Frame { code, ..heartbeat.clone() };
        expect_test::expect!["it carries a field `epoch`, which this code does not have"]
            .assert_eq(&surplus(&cut(CLEAN_BROKER_DATA)).unwrap());
        expect_test::expect!["RocketMQ has no request with this code that needs a signature"]
            .assert_eq(&surplus(&cut(BATON_SWITCHOVER)).unwrap());
        let with_ours = heartbeat.clone().with_ext("promisedEpoch", i32::MAX);
        expect_test::expect!["it carries a field `promisedEpoch`, which this code does not have"]
            .assert_eq(&surplus(&with_ours).unwrap());
        let with_body = Frame::request(CLEAN_BROKER_DATA).with_ext("brokerName", "broker-a").with_body("3");
        expect_test::expect!["it carries a body, which this code does not have"]
            .assert_eq(&surplus(&with_body).unwrap());
    }
}
