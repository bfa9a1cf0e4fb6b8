//! A program for format 2 that makes requests of its own with `client::Admin`. The list of names does not look into
//! the types of `proto` that `Admin` takes and returns. Do not adapt this program: it has to compile as it is.

use baton_tests::{Cluster, ClusterSpec, TIMEOUT};
use client::{Admin, AdminOptions};
use proto::Command;
use proto::code::request::{GET_KV_CONFIG, PUT_KV_CONFIG};
use proto::command::ExtFields;
use proto::header::{Header, HeaderError};
use std::collections::BTreeMap;

struct Value(String);

impl Header for Value {
    fn read(ext: &ExtFields) -> Result<Value, HeaderError> {
        ext.get("value").cloned().map(Value).ok_or(HeaderError::Missing { header: "Value", field: "value" })
    }

    fn write(&self, ext: &mut ExtFields) {
        ext.insert("value".into(), self.0.clone());
    }
}

#[test]
fn the_fields_of_a_command_are_a_map() {
    let mut cluster = Cluster::prepare(&ClusterSpec::one_controller());
    cluster.nameservers[0].start();
    let address = &cluster.nameservers[0].address;
    let key = BTreeMap::from([("namespace".to_owned(), "shop".to_owned()), ("key".into(), "colour".into())]);
    let request = |code| Command { ext: key.clone(), ..Command::request(code) };
    let answer = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let admin = Admin::new(AdminOptions { timeout: TIMEOUT, ..Default::default() });
        admin.succeed(address, request(PUT_KV_CONFIG).with_header(&Value("red".into()))).await.unwrap();
        admin.call(address, request(GET_KV_CONFIG)).await.unwrap()
    });
    assert_eq!(answer.header::<Value>().unwrap().0, "red");
    assert_eq!(answer.ext, BTreeMap::from([("value".to_owned(), "red".to_owned())]));
}
