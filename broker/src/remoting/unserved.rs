//! Refuses what this broker does not serve. Where RocketMQ's tools have a command for it, the answer says why.

use proto::code::{request, response};
use proto::remoting::Frame;

pub(super) fn refuse(code: i32) -> Frame {
    let remark = match why(code) {
        Some(why) => why.to_owned(),
        None => format!(" request type {code} not supported"),
    };
    Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, remark)
}

fn why(code: i32) -> Option<&'static str> {
    Some(match code {
        request::UPDATE_COLD_DATA_FLOW_CTR_CONFIG
        | request::REMOVE_COLD_DATA_FLOW_CTR_CONFIG
        | request::GET_COLD_DATA_FLOW_CTR_INFO => {
            "cold data: this broker sets no limits for groups that read old messages, so there are none to change"
        }
        request::SET_COMMITLOG_READ_MODE => {
            "commit log read-ahead: this broker leaves it to the operating system, so there is no mode to set"
        }
        request::CHECK_ROCKSDB_CQ_WRITE_PROGRESS => {
            "consume queues in RocksDB: this broker has none; its queues are in files"
        }
        request::EXPORT_ROCKSDB_CONFIG_TO_JSON => {
            "settings in RocksDB: this broker has none; its settings are JSON files in the folder `config` already"
        }
        request::POP_ROLLBACK => {
            "pop records in RocksDB: this broker has none; what consumers have popped is kept with their offsets"
        }
        request::UPDATE_AND_CREATE_STATIC_TOPIC => {
            "static topics: this broker has none; create an ordinary topic on each broker set"
        }
        request::UPDATE_AND_GET_GROUP_FORBIDDEN => {
            "forbidden topics of a group: this broker has none; use access control, or disable the whole group"
        }
        request::ADD_BROKER | request::REMOVE_BROKER => {
            "broker containers: this is a single broker; start or stop another mqbroker"
        }
        request::RESET_MASTER_FLUSH_OFFSET => {
            "master flush offset: this broker learns it from its master, so there is nothing to reset"
        }
        _ => return None,
    })
}
