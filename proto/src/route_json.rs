//! Encodes route data as JSON, in the two forms that clients expect. Pure.
//!
//! The standard form is plain JSON with everything but ASCII escaped. The legacy form leaves numeric keys without
//! quotes (`{0:"10.0.0.1:10911"}`), as fastjson does for maps with integer keys. Old clients in other languages read
//! only that.

use crate::body::TopicRouteData;
use crate::header::GetRouteInfoRequest;
use crate::remoting::Frame;
use serde_json::Value;
use std::fmt::Write;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Standard,
    Legacy,
}

impl Form {
    /// The form in which the sender of GET_ROUTEINFO_BY_TOPIC (105) expects its answer.
    pub fn wanted_by(request: &Frame) -> Form {
        /// The first version that reads strict JSON here (V4_9_4).
        const STANDARD_JSON: i32 = 401;
        let header: GetRouteInfoRequest = request.header().unwrap_or_default();
        let reads_standard = request.version >= STANDARD_JSON || header.accept_standard_json_only == Some(true);
        // Java encodes a route anew when it has filtered it by a zone.
        let is_filtered = header.zone_mode == Some(true) && header.zone_name.is_some();
        if reads_standard && !is_filtered { Form::Standard } else { Form::Legacy }
    }
}

/// The type that the keys of a map have in Java.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Text,
    Integers,
}

/// Maps whose keys are integers in Java.
const INTEGER_KEYED: [&str; 2] = ["brokerAddrs", "currIdMap"];

pub fn encode(route: &TopicRouteData, form: Form) -> Vec<u8> {
    let standard = crate::json::to_vec(route);
    if form == Form::Standard && standard.is_ascii() {
        return standard;
    }
    let Ok(value) = serde_json::from_slice::<Value>(&standard) else { return standard };
    let mut out = String::with_capacity(standard.len());
    write_value(&mut out, &value, form, Keys::Text);
    out.into_bytes()
}

fn write_value(out: &mut String, value: &Value, form: Form, keys: Keys) {
    match value {
        Value::Object(fields) => write_list(out, ['{', '}'], fields.iter(), |out, (key, value)| {
            if keys == Keys::Integers && form == Form::Legacy {
                out.push_str(key);
            } else {
                write_text(out, key, form);
            }
            out.push(':');
            let keys = if INTEGER_KEYED.contains(&key.as_str()) { Keys::Integers } else { Keys::Text };
            write_value(out, value, form, keys);
        }),
        Value::Array(items) => {
            write_list(out, ['[', ']'], items.iter(), |out, it| write_value(out, it, form, Keys::Text))
        }
        Value::String(text) => write_text(out, text, form),
        plain => {
            let _ = write!(out, "{plain}"); // a String takes everything
        }
    }
}

fn write_list<T>(
    out: &mut String,
    [open, close]: [char; 2],
    items: impl Iterator<Item = T>,
    each: impl Fn(&mut String, T),
) {
    out.push(open);
    for (at, item) in items.enumerate() {
        if at > 0 {
            out.push(',');
        }
        each(out, item);
    }
    out.push(close);
}

fn write_text(out: &mut String, text: &str, form: Form) {
    let quoted = Value::from(text).to_string();
    if form == Form::Legacy {
        return out.push_str(&quoted);
    }
    for c in quoted.chars() {
        if c.is_ascii() {
            out.push(c);
        } else {
            for unit in c.encode_utf16(&mut [0; 2]) {
                let _ = write!(out, "\\u{unit:04X}"); // a String takes everything
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerId;
    use crate::body::BrokerData;

    fn route() -> TopicRouteData {
        let addresses = [(0, "10.0.0.1:10911"), (2, "10.0.0.2:10911")];
        let data = BrokerData {
            broker_addrs: addresses.map(|(id, it)| (BrokerId(id), it.to_owned())).into(),
            broker_name: "bröker-a".into(),
            cluster: "c".into(),
            ..BrokerData::default()
        };
        TopicRouteData { broker_datas: vec![data], ..TopicRouteData::default() }
    }

    #[test]
    fn standard_quotes_keys_and_escapes_everything_but_ascii() {
        let text = String::from_utf8(encode(&route(), Form::Standard)).unwrap();
        expect_test::expect![[r#"{"brokerDatas":[{"brokerAddrs":{"0":"10.0.0.1:10911","2":"10.0.0.2:10911"},"brokerName":"br\u00F6ker-a","cluster":"c","enableActingMaster":false}],"filterServerTable":{},"queueDatas":[]}"#]].assert_eq(&text);
    }

    #[test]
    fn legacy_leaves_integer_keys_bare() {
        let text = String::from_utf8(encode(&route(), Form::Legacy)).unwrap();
        expect_test::expect![[r#"{"brokerDatas":[{"brokerAddrs":{0:"10.0.0.1:10911",2:"10.0.0.2:10911"},"brokerName":"bröker-a","cluster":"c","enableActingMaster":false}],"filterServerTable":{},"queueDatas":[]}"#]].assert_eq(&text);
    }
}
