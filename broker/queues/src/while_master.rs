//! Holds what a replica has only while it is the master.

use arc_swap::ArcSwapOption;
use std::sync::Arc;
use tokio::sync::Notify;

/// One value for each mastership. A late holder of the last one changes nothing of the next.
pub struct WhileMaster<T> {
    present: ArcSwapOption<T>,
    changed: Notify,
}

impl<T> Default for WhileMaster<T> {
    fn default() -> WhileMaster<T> {
        WhileMaster { present: ArcSwapOption::empty(), changed: Notify::new() }
    }
}

impl<T> WhileMaster<T> {
    pub fn get(&self) -> Option<Arc<T>> {
        self.present.load_full()
    }

    /// Returns the value of the last mastership.
    pub fn replace(&self, next: Option<T>) -> Option<Arc<T>> {
        let last = self.present.swap(next.map(Arc::new));
        self.changed.notify_waiters();
        last
    }

    /// Calls `work` once for each value, and never returns. `work` has to end with its mastership.
    pub async fn for_each<F: Future>(&self, work: impl Fn(Arc<T>) -> F) {
        loop {
            let changed = self.changed.notified();
            if let Some(value) = self.get() {
                work(value).await;
            }
            changed.await;
        }
    }
}
