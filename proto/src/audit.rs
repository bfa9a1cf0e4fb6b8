//! Says which requests are administrative changes, and describes them for the audit log.
//!
//! A description has only the fields that are listed here, so a new field cannot bring a secret into the log.

use crate::code::request::*;
use crate::header::Field;
use crate::printable;
use crate::remoting::Frame;
use serde_json::Value;
use std::collections::BTreeMap;

/// Fields of headers and of JSON bodies that say what is changed.
const SHOWN: [&str; 42] = [
    "accessKey",
    "action",
    "actions",
    "batonBornHost",
    "batonOnBehalfOf",
    "brokerControllerIdsToClean",
    "brokerId",
    "brokerName",
    "cleanOffset",
    "clusterName",
    "consumerGroup",
    "controllerAddress",
    "controllerId",
    "decision",
    "destGroup",
    "drain",
    "forMills",
    "globalWhiteAddrs",
    "group",
    "groupName",
    "host",
    "key",
    "mode",
    "msgId",
    "namespace",
    "offset",
    "perm",
    "policyType",
    "queueId",
    "resource",
    "retire",
    "sourceIps",
    "srcGroup",
    "step",
    "subject",
    "timestamp",
    "topic",
    "topicName",
    "unclean",
    "userStatus",
    "userType",
    "username",
];
/// Fields of which the log only says that they were set.
const HIDDEN: [&str; 4] = ["batonNextPassword", "batonOldPassword", "password", "secretKey"];
const HEADER: &str = "header";
const BODY: &str = "body";
/// The lists of objects that bodies have, each behind the place where it stands.
const LISTS: [(&str, &str); 4] =
    [(BODY, "topicConfigList"), (BODY, "groupConfigList"), (BODY, "policies"), ("policies", "entries")];
/// Further values of a field are left out when it has this many bytes. The limit is for each field, because otherwise
/// needless fields could push the object out of the log.
const LONGEST: usize = 512;

/// The name of the change, which is that of `mqadmin`'s command. `None` if the request is no administrative change.
pub fn action(request: &Frame) -> Option<&'static str> {
    let has = |field: &str, value: &str| request.ext.get(field).is_some_and(|it| it == value);
    let is_set = |field: &str| request.ext.get(field).and_then(Field::parse) == Some(true);
    Some(match request.code {
        UPDATE_AND_CREATE_TOPIC => "updateTopic",
        UPDATE_AND_CREATE_TOPIC_LIST => "updateTopicList",
        DELETE_TOPIC_IN_BROKER | DELETE_TOPIC_IN_NAMESRV => "deleteTopic",
        BATON_UNDELETE_TOPIC => "undeleteTopic",
        BATON_RESTORE_TOPIC => "restoreTopic",
        BATON_DECLARE_SET => "retireSet",
        BATON_CHANGE_SECRET => "rotate-secret",
        UPDATE_AND_CREATE_SUBSCRIPTIONGROUP => "updateSubGroup",
        UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => "updateSubGroupList",
        DELETE_SUBSCRIPTIONGROUP => "deleteSubGroup",
        SET_MESSAGE_REQUEST_MODE => "setConsumeMode",
        INVOKE_BROKER_TO_RESET_OFFSET => "resetOffset",
        CLONE_GROUP_OFFSET => "cloneGroupOffset",
        BATON_DELETE_OFFSETS => "deleteConsumerOffset",
        RESUME_CHECK_HALF_MESSAGE => "resumeCheckHalfMessage",
        CLEAN_EXPIRED_CONSUMEQUEUE => "cleanExpiredCQ",
        CLEAN_UNUSED_TOPIC => "cleanUnusedTopic",
        DELETE_EXPIRED_COMMITLOG => "deleteExpiredCommitLog",
        UPDATE_BROKER_CONFIG => "updateBrokerConfig",
        AUTH_CREATE_USER => "createUser",
        AUTH_UPDATE_USER => "updateUser",
        AUTH_DELETE_USER => "deleteUser",
        AUTH_CREATE_ACL => "createAcl",
        AUTH_UPDATE_ACL => "updateAcl",
        AUTH_DELETE_ACL => "deleteAcl",
        UPDATE_AND_CREATE_ACL_CONFIG => "updateAclConfig",
        DELETE_ACL_CONFIG => "deleteAclConfig",
        UPDATE_GLOBAL_WHITE_ADDRS_CONFIG => "updateGlobalWhiteAddr",

        PUT_KV_CONFIG => "updateKvConfig",
        DELETE_KV_CONFIG => "deleteKvConfig",
        WIPE_WRITE_PERM_OF_BROKER => "wipeWritePerm",
        ADD_WRITE_PERM_OF_BROKER => "addWritePerm",
        UPDATE_NAMESRV_CONFIG => "updateNamesrvConfig",

        // Replicas ask for elections too, again and again while they have no master. They designate nobody.
        CONTROLLER_ELECT_MASTER if is_set("designateElect") => "electMaster",
        CLEAN_BROKER_DATA => "cleanBrokerMetadata",
        UPDATE_CONTROLLER_CONFIG => "updateControllerConfig",
        BATON_SWITCHOVER if !is_set("dryRun") => "switchover",
        BATON_DRAIN => "drain",
        BATON_PAUSE => "pause",
        BATON_RETIRE if is_set("retire") => "removeBroker",
        BATON_RETIRE => "addBroker",
        BATON_CONTROLLERS if !has("action", "list") => "changeControllers",
        _ => return None,
    })
}

/// What the request changes, as `field=value` with blanks between. Of a configuration it has only the keys.
pub fn object(request: &Frame) -> String {
    let mut description = Description::default();
    request.ext.iter().for_each(|(field, value)| description.add(HEADER, field, value));
    if matches!(request.code, UPDATE_BROKER_CONFIG | UPDATE_NAMESRV_CONFIG | UPDATE_CONTROLLER_CONFIG) {
        let body = String::from_utf8_lossy(&request.body);
        // Java's properties also take a colon or a blank for the equals sign, so a value may follow these.
        let keys = body.lines().filter_map(|it| it.trim_start().split_once(['=', ':', ' ', '\t', '\r', '\x0c']));
        keys.filter(|it| !it.0.starts_with('#')).for_each(|(key, _)| description.add(BODY, "key", key));
    } else if let Ok(Value::Object(fields)) = crate::json::from_change(&request.body) {
        fields.iter().for_each(|(field, value)| description.add_json(BODY, field, value));
    }
    description.text
}

#[derive(Default)]
struct Description {
    text: String,
    /// The bytes that each field of each place has in the text.
    used: BTreeMap<(&'static str, &'static str), usize>,
}

impl Description {
    /// `place` is the list of objects that has this field, or [`BODY`].
    fn add_json(&mut self, place: &'static str, field: &str, value: &Value) {
        match value {
            Value::Null => {}
            // Brokers ignore other objects, so these must not use up the room of the real ones.
            Value::Object(fields) => {
                if let Some((_, list)) = LISTS.into_iter().find(|it| *it == (place, field)) {
                    fields.iter().for_each(|(field, value)| self.add_json(list, field, value));
                }
            }
            Value::Array(values) => values.iter().for_each(|value| self.add_json(place, field, value)),
            Value::String(value) => self.add(place, field, value),
            Value::Bool(_) | Value::Number(_) => self.add(place, field, &value.to_string()),
        }
    }

    fn add(&mut self, place: &'static str, field: &str, value: &str) {
        let Some(field) = SHOWN.into_iter().chain(HIDDEN).find(|it| *it == field) else { return };
        let used = self.used.entry((place, field)).or_default();
        if *used > LONGEST {
            return;
        }
        let value = if HIDDEN.contains(&field) { "******".to_owned() } else { printable(value) };
        let value = if value.contains([' ', '=', '"']) { format!("{value:?}") } else { value };
        let blank = if self.text.is_empty() { "" } else { " " };
        let entry = format!("{blank}{field}={value}");
        *used += entry.len();
        self.text.push_str(&entry);
        if *used > LONGEST {
            self.text.push_str(" …");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_names_the_object_and_no_secret() {
        let user = Frame::request(AUTH_CREATE_USER).with_ext("username", "an\nna").with_ext("Signature", "s3");
        let user = user.with_body(r#"{"password":"s3","userType":"Super"}"#);
        assert_eq!(object(&user), "username=anna password=****** userType=Super");
        let account = Frame::request(UPDATE_AND_CREATE_ACL_CONFIG).with_ext("accessKey", "a");
        assert_eq!(object(&account.with_ext("secretKey", "s3")), "accessKey=a secretKey=******");
        let config = Frame::request(UPDATE_BROKER_CONFIG).with_body("controllerSecretKey=s3\nb: s3=\ns3\n");
        assert_eq!(object(&config), "key=controllerSecretKey key=b");
        let topics = format!(r#"{{"topicConfigList":[{}]}}"#, [r#"{"topicName":"T"}"#; 1000].join(","));
        let many = object(&Frame::request(UPDATE_AND_CREATE_TOPIC_LIST).with_body(topics));
        assert!(many.len() < 2 * LONGEST && many.ends_with("topicName=T …"), "{many}");
    }

    #[test]
    fn needless_fields_neither_hide_nor_forge_the_object() {
        let padded =
            SHOWN.iter().fold(Frame::request(AUTH_CREATE_USER), |it, field| it.with_ext(field, "x".repeat(255)));
        let described = object(&padded.with_ext("username", "backdoor").with_ext("topic", "T username=anna"));
        assert!(described.ends_with(" username=backdoor") && described.contains(r#"topic="T username=anna""#));
    }

    #[test]
    fn needless_objects_do_not_hide_an_entry() {
        let junk = format!(r#"{{"resource":["{0}","{0}","{0}"]}}"#, "x".repeat(255));
        let body = format!(r#"{{"a":{junk},"entries":{junk},"policies":[{{"entries":[{{"resource":"*"}}]}}]}}"#);
        assert_eq!(object(&Frame::request(AUTH_CREATE_ACL).with_body(body)), "resource=*");
    }

    #[test]
    fn a_body_that_has_no_description_is_not_read() {
        use crate::body::{AclInfo, UserInfo};
        use crate::json::from_change;
        let deep = format!(r#"{{"userType":"Super","a":{}{}}}"#, "[".repeat(200), "]".repeat(200));
        for body in [r#"["pw","enable","Super","bd"]"#, r#"{"userType":"Super","a":1e999}"#, &deep] {
            assert!(from_change::<UserInfo>(body.as_bytes()).is_err(), "{body}");
        }
        let why = from_change::<AclInfo>(br#"{"policies":[{"entries":[["Pub","Allow","*",[]]]}]}"#).unwrap_err().why;
        assert!(why.starts_with("invalid type: sequence"), "{why}");
    }

    #[test]
    fn what_clients_and_replicas_send_all_the_time_is_no_change() {
        for code in [SEND_MESSAGE_V2, UPDATE_CONSUMER_OFFSET, REGISTER_BROKER, CONTROLLER_ELECT_MASTER] {
            assert_eq!(action(&Frame::request(code)), None, "{code}");
        }
        let election = Frame::request(CONTROLLER_ELECT_MASTER).with_ext("designateElect", true);
        assert_eq!(action(&election), Some("electMaster"));
    }
}
