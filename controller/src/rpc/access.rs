//! Checks which requests need a signature, and whether they have a valid one.
//!
//! A request that changes something, or makes a replica look alive, needs one. Reading needs one only from
//! strangers, or with `authenticationEnabled`.

use auth::Principal;
use node::access::Access;
use node::remoting::Connection;
use proto::code::request;
use proto::remoting::Frame;

/// The secret that this group of controllers shares with its brokers and operators.
pub(crate) struct ControllerAccess {
    pub(super) secret: Access,
    readers: Readers,
}

/// Who may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readers {
    /// All but strangers.
    Everybody,
    /// Those who know the secret.
    Members,
}

impl ControllerAccess {
    pub(crate) fn new(secret: Access, readers: Readers) -> ControllerAccess {
        ControllerAccess { secret, readers }
    }

    /// An `Err` is the answer to a request that is refused, or that asks for a challenge.
    pub(super) fn admit(&self, connection: &Connection, request: &Frame) -> Result<Principal, Frame> {
        if self.readers == Readers::Everybody && only_reads(request.code) {
            return Principal::by_address(&self.secret, connection, request);
        }
        match self.secret.challenge(connection, request) {
            Some(challenge) => Err(challenge),
            None => Principal::by_secret(&self.secret, connection, request),
        }
    }
}

/// Whether anybody may send this, and the answer is looked up by the Raft thread or the monitor.
pub(super) fn is_question(code: i32) -> bool {
    let is_known_here = matches!(code, request::CONTROLLER_GET_METADATA_INFO | request::GET_CONTROLLER_CONFIG);
    // This one needs a signature if there is a secret, because its fields delay a first election.
    code == request::CONTROLLER_GET_NEXT_BROKER_ID || (only_reads(code) && !is_known_here)
}

/// Whether the request only reads. Unknown codes do not count as reading, so a new one needs a signature.
fn only_reads(code: i32) -> bool {
    matches!(
        code,
        request::CONTROLLER_GET_REPLICA_INFO
            | request::CONTROLLER_GET_METADATA_INFO
            | request::CONTROLLER_GET_SYNC_STATE_DATA
            | request::GET_CONTROLLER_CONFIG
            | request::BATON_HISTORY
            | request::BATON_EXPLAIN
            | request::BATON_LAST_HEARTBEAT
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::access::{JavaSignature, Keys, Secret};

    fn access() -> ControllerAccess {
        ControllerAccess::new(
            Access::new(Some(Secret::fixed("operator", Keys::only("12345678"), JavaSignature::Accepted)), Vec::new()),
            Readers::Everybody,
        )
    }

    fn signed(key: &str, secret: &str) -> Frame {
        let mut it = Frame::request(request::CLEAN_BROKER_DATA).with_ext("brokerName", "a");
        proto::acl::sign(&mut it, key, secret);
        it
    }

    fn refusal_by(access: &ControllerAccess, request: &Frame) -> Option<String> {
        let (connection, _pushed) = Connection::detached(([127, 0, 0, 1], 1).into());
        access.admit(&connection, request).err().map(|it| format!("{} {}", it.code, it.remark.unwrap_or_default()))
    }

    fn refusal(request: &Frame) -> Option<String> {
        refusal_by(&access(), request)
    }

    #[test]
    fn only_a_request_signed_with_the_secret_changes_anything() {
        assert_eq!(refusal(&signed("operator", "12345678")), None);
        assert!(refusal(&signed("operator", "12345679")).unwrap().contains("does not fit the secret"));
        assert!(refusal(&signed("other", "12345678")).unwrap().contains("`other` is not the one wanted here"));
        let mut changed = signed("operator", "12345678");
        changed.ext.insert("isCleanLivingBroker", "true");
        assert!(refusal(&changed).is_some());
        expect_test::expect![
            "16 request 1011 needs a signature, and it carries no AccessKey: tools take the secret from their profile or \
             $ROCKETMQ_HOME/conf/tools.yml, Java brokers from innerClientAuthenticationCredentials, Baton from \
             secretFile or controllerSecretKey"
        ]
        .assert_eq(&refusal(&Frame::request(request::CLEAN_BROKER_DATA)).unwrap());
    }

    #[test]
    fn reading_is_open_and_everything_is_where_there_is_no_secret() {
        assert_eq!(refusal(&Frame::request(request::CONTROLLER_GET_SYNC_STATE_DATA)), None);
        assert!(refusal(&Frame::request(request::BROKER_HEARTBEAT)).is_some());
        assert!(refusal(&Frame::request(request::CONTROLLER_GET_NEXT_BROKER_ID)).is_some());
        assert!(refusal(&Frame::request(31_999)).is_some(), "a code of tomorrow");
        let strict = ControllerAccess { readers: Readers::Members, ..access() };
        for code in [1004, 1005, 1006, 1010, 1012] {
            let mut question = Frame::request(code);
            assert!(refusal_by(&strict, &question).is_some(), "{code}");
            proto::acl::sign(&mut question, "operator", "12345678");
            assert_eq!(refusal_by(&strict, &question), None, "RocketMQ's brokers and tools ask {code}");
        }
        let everybody = ControllerAccess::new(Access::new(None, Vec::new()), Readers::Everybody);
        assert_eq!(refusal_by(&everybody, &Frame::request(request::CLEAN_BROKER_DATA)), None);
    }
}
