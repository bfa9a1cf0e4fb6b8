//! Key-value settings in namespaces, which operators keep on the nameserver (100, 101, 102, 219). Pure. No other state
//! outlives the process.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Namespace of ordered topics: topic → `broker-a:4;broker-b:4`.
pub(crate) const ORDER_TOPIC_CONFIG: &str = "ORDER_TOPIC_CONFIG";

/// Namespace whose keys are the broker sets for which `wipeWritePerm` is in force.
pub(crate) const WRITE_PERM_WIPED: &str = "BATON_WRITE_PERM_WIPED";

/// Bytes of all settings together. Each change copies them and writes them to disk.
pub(crate) const LARGEST: usize = 16 << 20;
/// What a namespace or a key takes besides its text.
const ENTRY: usize = 64;

pub(crate) type Namespace = BTreeMap<String, Option<String>>;

/// Serializes as Java's `kvConfig.json`. A namespace stays when its last key is deleted, because request 219 tells an
/// empty one from an unknown one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct KvConfig {
    config_table: BTreeMap<String, Namespace>,
}

impl KvConfig {
    /// Sets a key, which may have no value, as in Java.
    pub(crate) fn put(&mut self, namespace: &str, key: &str, value: Option<String>) {
        self.config_table.entry(namespace.to_owned()).or_default().insert(key.to_owned(), value);
    }

    /// Whether this key may get this value. A change that adds nothing always may be made.
    pub(crate) fn has_room_for(&self, namespace: &str, key: &str, value: Option<&str>) -> bool {
        let size = |key: &str, value: Option<&str>| ENTRY + key.len() + value.map_or(0, str::len);
        let before = self.namespace(namespace).and_then(|it| it.get(key)).map_or(0, |it| size(key, it.as_deref()));
        let growth = size(key, value).saturating_sub(before);
        let keys = self.config_table.values().flatten().map(|(key, value)| size(key, value.as_deref()));
        let namespaces = self.config_table.keys().map(String::as_str).chain([namespace]).map(|it| size(it, None));
        growth == 0 || keys.chain(namespaces).sum::<usize>() + growth <= LARGEST
    }

    pub(crate) fn get(&self, namespace: &str, key: &str) -> Option<&str> {
        self.config_table.get(namespace)?.get(key)?.as_deref()
    }

    pub(crate) fn delete(&mut self, namespace: &str, key: &str) {
        if let Some(keys) = self.config_table.get_mut(namespace) {
            keys.remove(key);
        }
    }

    pub(crate) fn namespace(&self, namespace: &str) -> Option<&Namespace> {
        self.config_table.get(namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_emptied_namespace_differs_from_one_never_used() {
        let mut kv = KvConfig::default();
        kv.put("NS", "k", Some("v".into()));
        assert_eq!(kv.get("NS", "k"), Some("v"));
        kv.delete("NS", "k");
        assert_eq!(kv.get("NS", "k"), None);
        assert_eq!(kv.namespace("NS"), Some(&Namespace::new()));
        assert_eq!(kv.namespace("other"), None);
    }

    #[test]
    fn the_file_has_javas_shape() {
        let mut kv = KvConfig::default();
        kv.put(ORDER_TOPIC_CONFIG, "T", Some("broker-a:8".into()));
        let text = serde_json::to_string(&kv).unwrap();
        expect_test::expect![[r#"{"configTable":{"ORDER_TOPIC_CONFIG":{"T":"broker-a:8"}}}"#]].assert_eq(&text);
        assert_eq!(serde_json::from_str::<KvConfig>(&text).unwrap(), kv);
    }
}
