//! The custom fields of a frame's header. Every request and answer has a dozen, so they share one buffer.

use std::fmt;
use std::ops::Index;

/// Names and values as text. A name occurs once, and iteration is in the order of the names.
#[derive(Clone, Default)]
pub struct PackedFields {
    /// Each name, followed by its value. Removed fields stay here.
    text: String,
    /// Sorted by name.
    entries: Vec<Entry>,
}

/// Where the text has a field.
#[derive(Clone, Copy)]
struct Entry {
    /// See [`prefix`].
    prefix: u32,
    name: u32,
    value: u32,
    end: u32,
}

/// The first bytes of a name, as a number that sorts like them. It settles most comparisons.
#[inline]
fn prefix(name: &str) -> u32 {
    (0..4).fold(0, |prefix, at| prefix << 8 | u32::from(name.as_bytes().get(at).copied().unwrap_or(0)))
}

impl PackedFields {
    pub fn new() -> PackedFields {
        PackedFields::default()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Bytes of all names and values that were ever inserted.
    pub(super) fn text_size(&self) -> usize {
        self.text.len()
    }

    #[inline]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.position(name).map(|at| self.value(&self.entries[at]))
    }

    #[inline]
    pub fn contains_key(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.entries.iter().map(|it| (self.name(it), self.value(it)))
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|it| self.name(it))
    }

    /// Adds a field, or replaces its value.
    pub fn insert(&mut self, name: &str, value: impl AsRef<str>) {
        self.insert_with(name, |text| text.push_str(value.as_ref()));
    }

    /// Like [`PackedFields::insert`], with the value that `append` adds to the text.
    #[inline]
    pub(crate) fn insert_with<T>(&mut self, name: &str, append: impl FnOnce(&mut String) -> T) -> T {
        if self.entries.capacity() == 0 {
            // Enough for a send or a pull.
            (self.text, self.entries) = (String::with_capacity(320), Vec::with_capacity(16));
        }
        let begin = self.text.len() as u32;
        self.text.push_str(name);
        let (value, result) = (self.text.len() as u32, append(&mut self.text));
        self.place(Entry { prefix: prefix(name), name: begin, value, end: self.text.len() as u32 });
        result
    }

    pub fn remove(&mut self, name: &str) -> Option<String> {
        let entry = self.entries.remove(self.position(name)?);
        Some(self.value(&entry).to_owned())
    }

    fn place(&mut self, new: Entry) {
        // Most fields arrive in order.
        if self.entries.last().is_none_or(|it| it.prefix < new.prefix) {
            return self.entries.push(new);
        }
        let order = |it: &Entry| it.prefix.cmp(&new.prefix).then_with(|| self.name(it).cmp(self.name(&new)));
        match self.entries.binary_search_by(order) {
            Ok(at) => self.entries[at] = new,
            Err(at) => self.entries.insert(at, new),
        }
    }

    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        let prefix = prefix(name);
        self.entries.iter().position(|it| {
            let is_alike = it.prefix == prefix && (it.value - it.name) as usize == name.len();
            is_alike && (name.len() <= size_of_val(&prefix) || self.name(it) == name)
        })
    }

    #[inline]
    fn name(&self, entry: &Entry) -> &str {
        &self.text[entry.name as usize..entry.value as usize]
    }

    #[inline]
    fn value(&self, entry: &Entry) -> &str {
        &self.text[entry.value as usize..entry.end as usize]
    }
}

impl Index<&str> for PackedFields {
    type Output = str;

    fn index(&self, name: &str) -> &str {
        self.get(name).unwrap_or_else(|| panic!("no field `{name}` in {self:?}"))
    }
}

impl<N: AsRef<str>, V: AsRef<str>> FromIterator<(N, V)> for PackedFields {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(fields: I) -> PackedFields {
        let mut all = PackedFields::new();
        fields.into_iter().for_each(|(name, value)| all.insert(name.as_ref(), value));
        all
    }
}

impl PartialEq for PackedFields {
    fn eq(&self, other: &PackedFields) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for PackedFields {}

impl fmt::Debug for PackedFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn fields_behave_like_a_sorted_map(
            changes in prop::collection::vec(("(abc)?[a\u{0}é]{0,3}", prop::option::of(".{0,3}")), 0..40),
        ) {
            let (mut fields, mut map) = (PackedFields::new(), BTreeMap::new());
            for (name, value) in &changes {
                prop_assert_eq!(fields.get(name), map.get(name.as_str()).copied());
                match value {
                    Some(value) => _ = (fields.insert(name, value), map.insert(name.as_str(), value.as_str())),
                    None => prop_assert_eq!(fields.remove(name), map.remove(name.as_str()).map(str::to_owned)),
                }
            }
            prop_assert_eq!(Vec::from_iter(fields.iter()), Vec::from_iter(map));
        }
    }
}
