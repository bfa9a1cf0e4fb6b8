//! Reads the sets' archives as a restore does, while their masters write them.

use super::World;
use crate::broker::UPLOAD_TICKS;
use crate::faults::Fault;
use crate::packet::SetId;
use crate::tasks::Tasks;
use futures_util::FutureExt;
use proto::release::LOWEST_VERSION;

impl World {
    pub(super) fn restore_regularly(&mut self) {
        self.ctx.buckets.iter().for_each(|bucket| bucket.let_puts_arrive());
        self.verify_archives();
        self.later(UPLOAD_TICKS * self.ctx.profile.tick_us, Fault::Restore);
    }

    pub(super) fn verify_archives(&mut self) {
        for (set, bucket) in self.ctx.sets().zip(self.ctx.buckets.clone()) {
            let authors = self.replicas(set)[0].disk.authors.clone();
            let verifying = self.ctx.truth(set).verify_archive(bucket.objects.clone(), set, &authors);
            Tasks::new(0).enter(|| verifying.now_or_never()).expect("the objects are at hand");
        }
    }

    /// From now on the end waits until the archives have all that is confirmed so far.
    pub(super) fn expect_archives(&mut self) {
        self.ctx.buckets.iter().for_each(|bucket| bucket.calm_down());
        let confirmed = |set| self.replicas(set).iter().map(|replica| replica.disk.confirm).max().unwrap_or(0);
        self.to_archive = self.ctx.sets().map(confirmed).collect();
    }

    pub(super) fn is_archive_behind(&self, set: SetId) -> bool {
        let master = self.master(set).and_then(|master| self.brokers[master].process.as_ref());
        let version = master.map(|master| *master.service.embedded.replication().format_version().borrow());
        let is_written = self.ctx.profile.has_archive && version >= Some(LOWEST_VERSION);
        is_written && !self.ctx.truths[set.0].has_archived(self.to_archive[set.0])
    }
}
