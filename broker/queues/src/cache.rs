//! Keeps the values that were used last, up to a number of bytes. Pure.

use std::collections::BTreeMap;

/// No value counts for less, so that the search for the oldest one is short.
const MIN_BYTES: usize = 16 << 10;

struct Entry<V> {
    value: V,
    bytes: usize,
    used: u64,
}

pub(crate) struct Cache<K, V, const MAX_BYTES: usize> {
    entries: BTreeMap<K, Entry<V>>,
    bytes: usize,
    uses: u64,
}

impl<K, V, const MAX_BYTES: usize> Default for Cache<K, V, MAX_BYTES> {
    fn default() -> Self {
        Cache { entries: BTreeMap::new(), bytes: 0, uses: 0 }
    }
}

impl<K: Ord + Clone, V: Clone, const MAX_BYTES: usize> Cache<K, V, MAX_BYTES> {
    /// The value with the greatest key up to `key`, if it `fits`.
    pub(crate) fn up_to(&mut self, key: &K, fits: impl FnOnce(&K, &V) -> bool) -> Option<V> {
        let (_, entry) = self.entries.range_mut(..=key).next_back().filter(|(key, it)| fits(key, &it.value))?;
        self.uses += 1;
        entry.used = self.uses;
        Some(entry.value.clone())
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|it| &it.value)
    }

    pub(crate) fn insert(&mut self, key: K, value: V, bytes: usize) {
        self.remove(&key);
        let bytes = bytes.max(MIN_BYTES);
        while self.bytes + bytes > MAX_BYTES
            && let Some(oldest) = self.entries.iter().min_by_key(|it| it.1.used).map(|it| it.0.clone())
        {
            self.remove(&oldest);
        }
        (self.bytes, self.uses) = (self.bytes + bytes, self.uses + 1);
        self.entries.insert(key, Entry { value, bytes, used: self.uses });
    }

    pub(crate) fn remove(&mut self, key: &K) {
        self.bytes -= self.entries.remove(key).map_or(0, |it| it.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_that_was_not_used_for_longest_goes() {
        let mut cache = Cache::<i32, i32, { 2 * MIN_BYTES }>::default();
        cache.insert(1, 10, 0);
        cache.insert(5, 50, 0);
        assert_eq!(cache.up_to(&3, |_, _| true), Some(10));
        cache.insert(7, 70, 0);
        assert_eq!(cache.values().collect::<Vec<_>>(), [&10, &70]);
        cache.insert(9, 90, 3 * MIN_BYTES);
        assert_eq!(cache.values().collect::<Vec<_>>(), [&90], "a reader needs even a block that is too large");
    }
}
