//! The queues of one topic, sorted by broker set. A list is small: most topics have one or two sets, and there are many
//! topics.

use proto::body::QueueData;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Queues(Vec<QueueData>);

impl Queues {
    fn index_of(&self, broker_set: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|it| it.broker_name.as_str().cmp(broker_set))
    }

    pub(crate) fn get(&self, broker_set: &str) -> Option<&QueueData> {
        self.index_of(broker_set).ok().map(|at| &self.0[at])
    }

    /// Replaces the queues that the set had.
    pub(crate) fn put(&mut self, queues: QueueData) {
        match self.index_of(&queues.broker_name) {
            Ok(at) => self.0[at] = queues,
            Err(at) => self.0.insert(at, queues),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &QueueData> {
        self.0.iter()
    }

    /// Names of the broker sets.
    pub(crate) fn sets(&self) -> impl Iterator<Item = &str> {
        self.iter().map(|it| it.broker_name.as_str())
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|it| keep(&it.broker_name));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
