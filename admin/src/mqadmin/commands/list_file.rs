//! Reads the files of `updateTopicList` and `updateSubGroupList`: a JSON list of settings, or the table that
//! `exportMetadata` and brokers write.

use anyhow::{Context as _, bail, ensure};
use node::properties::nearest;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::topic::{NameError, validate_group, validate_topic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::Path;

/// The settings of a topic or a group, and the keys under which JSON has them.
pub(super) trait Listed: Default + Serialize + DeserializeOwned {
    const NAME: &str;
    /// The key of the list in a request.
    const LIST: &str;
    /// The key of the table in an export.
    const TABLE: &str;

    /// Whether every broker has this one, and refuses a change. A broker's own table lists these too.
    fn is_fixed(_name: &str) -> bool {
        false
    }

    fn check_name(name: &str) -> Result<(), NameError>;

    /// An object with all keys. One whose value is `null` may have any keys below it.
    fn all_keys() -> Value;
}

impl Listed for TopicConfig {
    const NAME: &str = "topicName";
    const LIST: &str = "topicConfigList";
    const TABLE: &str = "topicConfigTable";

    fn is_fixed(name: &str) -> bool {
        proto::topic::is_system_topic(name)
    }

    fn check_name(name: &str) -> Result<(), NameError> {
        validate_topic(name)
    }

    fn all_keys() -> Value {
        let mut all = json!(TopicConfig::default());
        all[ATTRIBUTES] = Value::Null;
        all
    }
}

impl Listed for SubscriptionGroupConfig {
    const NAME: &str = "groupName";
    const LIST: &str = "groupConfigList";
    const TABLE: &str = "subscriptionGroupTable";

    fn check_name(name: &str) -> Result<(), NameError> {
        validate_group(name)
    }

    fn all_keys() -> Value {
        let mut all = json!(SubscriptionGroupConfig::default());
        (all[ATTRIBUTES], all["subscriptionDataSet"]) = (Value::Null, Value::Null);
        all["groupRetryPolicy"]["customizedRetryPolicy"] = json!({ "next": [] });
        all["groupRetryPolicy"]["exponentialRetryPolicy"] = json!({ "initial": 0, "max": 0, "multiplier": 0 });
        all
    }
}

const ATTRIBUTES: &str = "attributes";

type Entry = Map<String, Value>;

/// What a file says about each topic or group.
pub(super) struct List<T> {
    /// By name, with only the keys that the file has.
    entries: BTreeMap<String, Entry>,
    /// A sentence for each key that is not known.
    ignored: Vec<String>,
    is_export: bool,
    of: PhantomData<T>,
}

impl<T: Listed> List<T> {
    /// Fails if the file has no entries, a wrong value, or a key that looks misspelt.
    pub fn read(path: &str) -> anyhow::Result<List<T>> {
        let text = node::text_file::read(Path::new(path)).with_context(|| format!("cannot read {path}"))?;
        List::parse(path, &text)
    }

    fn parse(path: &str, text: &str) -> anyhow::Result<List<T>> {
        let text = &proto::json::without_comments(text);
        let file: Value =
            proto::json::from_slice(text.as_bytes()).with_context(|| format!("{path} is no JSON list"))?;
        let listed: Vec<(Option<&String>, &Value)> = match file.get(T::TABLE).or(file.get(T::LIST)).unwrap_or(&file) {
            Value::Array(list) => list.iter().map(|it| (None, it)).collect(),
            Value::Object(table) if file.get(T::TABLE).is_some() => {
                table.iter().filter(|it| !T::is_fixed(it.0)).map(|(name, it)| (Some(name), it)).collect()
            }
            _ => bail!("{path} is no JSON list, and has no `{}` as exportMetadata writes it", T::TABLE),
        };
        ensure!(!listed.is_empty(), "{path} is an empty list: nothing was changed");
        let (known, mut unknown) = (T::all_keys(), BTreeMap::new());
        listed.iter().for_each(|(_, it)| find_unknown(it, &known, &mut unknown));
        let place = |key: &str| line_of(text, key).map_or(path.to_owned(), |line| format!("{path}:{line}"));
        let misspelt = unknown.iter().filter_map(|(key, like)| Some((key, (*like)?)));
        let misspelt: Vec<_> = misspelt
            .map(|(key, like)| format!("{}: unknown key `{key}`; did you mean `{like}`?", place(key)))
            .collect();
        ensure!(misspelt.is_empty(), "nothing was changed: {}", misspelt.join(" "));
        let ignored = unknown.keys().map(|key| format!("{}: unknown key `{key}` is ignored", place(key))).collect();

        let mut entries = BTreeMap::<String, Entry>::new();
        for (number, (key, entry)) in (1..).zip(listed) {
            let name = entry.get(T::NAME).and_then(Value::as_str).or(key.map(String::as_str));
            let (Some(name), Some(entry)) = (name, entry.as_object()) else {
                bail!("{path}: entry {number} is no object with a `{}`: nothing was changed", T::NAME)
            };
            T::check_name(name).with_context(|| {
                format!("{path}: nothing was changed: entry {number}, `{}`", proto::printable(name))
            })?;
            let given = entry.iter().filter(|it| !it.1.is_null()).map(|(key, value)| (key.clone(), value.clone()));
            entries.entry(name.to_owned()).or_default().extend(given);
        }
        let list = List { entries, ignored, is_export: file.get("exportTime").is_some(), of: PhantomData };
        list.request_body(&BTreeMap::new()).with_context(|| format!("{path}: nothing was changed"))?;
        Ok(list)
    }

    /// The request's body for a broker that has the settings `old`.
    pub fn request_body(&self, old: &BTreeMap<String, T>) -> anyhow::Result<Vec<u8>> {
        let merged = |(name, given): (&String, &Entry)| {
            let mut all = json!(old.get(name).unwrap_or(&T::default()));
            // The broker keeps the attributes that are not sent.
            (all[T::NAME], all[ATTRIBUTES]) = (json!(name), json!({}));
            for (key, value) in given {
                all[key] = if key == ATTRIBUTES { signed(value) } else { value.clone() };
            }
            proto::json::from_slice(&proto::json::to_vec(&all)).with_context(|| format!("{name} has a wrong value"))
        };
        let list: Vec<T> = self.entries.iter().map(merged).collect::<anyhow::Result<_>>()?;
        Ok(proto::json::to_vec(&BTreeMap::from([(T::LIST, list)])))
    }

    /// What the operator should know after so many masters have taken the list.
    pub fn notes(&self, masters: usize) -> impl Iterator<Item = &str> {
        let sums = "each master got the file's numbers of queues. `exportMetadata -c` adds up those of all masters: \
                    export with -b to keep them";
        self.ignored.iter().map(String::as_str).chain((self.is_export && masters > 1).then_some(sums))
    }
}

/// Collects the keys that `known` lacks, each with a known one that is spelt alike.
fn find_unknown<'a>(given: &'a Value, known: &'a Value, unknown: &mut BTreeMap<&'a str, Option<&'a str>>) {
    let (Some(given), Some(known)) = (given.as_object(), known.as_object()) else { return };
    for (key, value) in given {
        match known.get(key) {
            Some(known) => find_unknown(value, known, unknown),
            None => _ = unknown.insert(key, nearest(key, known.keys().map(String::as_str))),
        }
    }
}

/// The first line on which a word is a key. The parser keeps no places.
fn line_of(text: &str, key: &str) -> Option<usize> {
    let is_key = |at: &usize| {
        let rest = text[at + key.len()..].trim_start_matches(['"', '\'']).trim_start();
        rest.starts_with(':') && !text[..*at].ends_with(char::is_alphanumeric)
    };
    let at = text.match_indices(key).map(|it| it.0).find(is_key)?;
    Some(text[..at].matches('\n').count() + 1)
}

/// Attributes as changes. An export has no signs, and RocketMQ's brokers want one before each key.
fn signed(attributes: &Value) -> Value {
    let Some(all) = attributes.as_object() else { return attributes.clone() };
    let with_sign = |key: &String| if key.starts_with(['+', '-']) { key.clone() } else { format!("+{key}") };
    all.iter().map(|(key, value)| (with_sign(key), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent<T: Listed>(text: &str, old: &BTreeMap<String, T>) -> Vec<T> {
        let body = List::<T>::parse("f", text).unwrap().request_body(old).unwrap();
        serde_json::from_slice::<BTreeMap<String, Vec<T>>>(&body).unwrap().remove(T::LIST).unwrap()
    }

    fn refusal<T: Listed>(text: &str) -> String {
        format!("{:#}", List::<T>::parse("f", text).err().expect("refused"))
    }

    #[test]
    fn what_a_file_leaves_out_is_kept() {
        let big = TopicConfig { topic_name: "big".into(), read_queue_nums: 32, order: true, ..Default::default() };
        let old = [("big".to_owned(), big.clone())].into();
        let list = sent(r#"[{"topicName":"big","perm":"4","order":null}, {topicName:'new'}]"#, &old);
        let new = TopicConfig { topic_name: "new".into(), ..Default::default() };
        assert_eq!(list, [TopicConfig { perm: 4, ..big }, new]);
    }

    #[test]
    fn an_export_is_a_list() {
        let export = r#"{"exportTime":1,"subscriptionGroupTable":{"g":{"retryMaxTimes":3}},
            "topicConfigTable":{"TBW102":{},"T":{"topicName":"T","attributes":{"message.type":"FIFO"}}}}"#;
        let topics: Vec<TopicConfig> = sent(export, &BTreeMap::new());
        assert_eq!((topics.len(), &*topics[0].attributes["+message.type"]), (1, "FIFO"));
        let groups: Vec<SubscriptionGroupConfig> = sent(export, &BTreeMap::new());
        assert_eq!((&*groups[0].group_name, groups[0].retry_max_times), ("g", 3));
        let list = List::<TopicConfig>::parse("f", export).unwrap();
        assert_eq!([1, 2].map(|masters| list.notes(masters).count()), [0, 1]);
    }

    #[test]
    fn unknown_keys_are_named_with_their_line() {
        let group = |more: &str| format!("[{{\"groupName\":\"g\",\n{more}}}]");
        assert_eq!(
            refusal::<SubscriptionGroupConfig>(&group(r#""consumeEnabled":false"#)),
            "nothing was changed: f:2: unknown key `consumeEnabled`; did you mean `consumeEnable`?"
        );
        let policy = group(r#""groupRetryPolicy":{"exponentialRetryPolicy":{"multiplyer":2}}"#);
        assert!(refusal::<SubscriptionGroupConfig>(&policy).contains("f:2: unknown key `multiplyer`"));
        let list = List::<SubscriptionGroupConfig>::parse("f", &group(r#""owner":"me","attributes":{"+a":"b"}"#));
        assert_eq!(list.unwrap().notes(1).collect::<Vec<_>>(), ["f:2: unknown key `owner` is ignored"]);
    }

    #[test]
    fn what_is_no_list_of_settings_is_refused() {
        for (text, wanted) in [
            ("[]", "f is an empty list"),
            ("[\n{", "line 2"),
            (r#"{"subscriptionGroupTable":{}}"#, "has no `topicConfigTable`"),
            (r#"[{"perm":6}]"#, "entry 1 is no object with a `topicName`"),
            (r#"[{"topicName":"T","perm":"all"}]"#, "T has a wrong value"),
            (r#"[{"topicName":"good"}, /* new */ {"topicName":"order.paid"}]"#, "entry 2, `order.paid`: The specified"),
        ] {
            let why = refusal::<TopicConfig>(text);
            assert!(why.contains(wanted), "{text}: {why}");
        }
    }
}
