//! Writes, copies and deletes packs, in rounds. Begin with [`Keeper::round`]; the crate `queues` reads them.
//!
//! ```text
//! written ──▶ listed ──on this disk, and known to each successor──▶ safe ──▶ its file of the log may go
//!                └──nobody needs it──▶ dropped ──likewise──▶ objects deleted ──▶ removed from the list
//! ```
//! With an archive the master writes packs into its history, and each replica keeps a copy of those that a group has
//! yet to read. Without one each replica has all packs in its store.
//!
//! - `shelves` opens the places where packs lie.
//! - `writer` makes a pack of the log, or of another copy.
//! - `master` decides which packs are written, moved and dropped.
//! - `copies` gives this replica the packs that belong into its store, and deletes the others.
//! - `backlog` decides which archived packs belong there.
//! - `integrity` verifies the copies in the store and in the archive, and uploads again what the archive has lost.

mod backlog;
mod copies;
pub(crate) mod integrity;
mod master;
mod shelves;
mod writer;

pub(crate) use copies::lacks_any;
pub(crate) use shelves::Shelves;

use crate::disk::retention::ClockLeaps;
use crate::server::Server;
use crate::stop::stopped;
use catalog::PackTable;
use messaging::packs::listing;
use node::log_limiter::LogLimiter;
use node::remoting::Client;
use proto::Millis;
use proto::body::{Storage, TopicStorage};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A new replica waits for its packs, so it looks for work at least this often.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

struct Keeper {
    server: Arc<Server>,
    /// For the other replicas.
    client: Client,
    clock: ClockLeaps,
    /// The list as it was last made durable, and since when this replica was the master then.
    secured: (PackTable, Option<i64>),
    /// When the master next looks at the queues, on the monotonic clock.
    due: Millis,
    /// When this replica next looks for archived packs that are read, and the master for those that the archive lacks.
    backlog_due: Millis,
    archive_due: Millis,
    /// The folders in this replica's store, each with the time since which no list names it. `None` at first.
    folders: Option<BTreeMap<String, Option<Millis>>>,
}

pub(crate) async fn run(server: Arc<Server>, client: Client, stop: CancellationToken) {
    static FAILURES: LogLimiter = LogLimiter::new();
    let (clock, secured) = Default::default();
    let mut keeper = Keeper {
        server: server.clone(),
        client,
        clock,
        secured,
        due: 0,
        backlog_due: 0,
        archive_due: 0,
        folders: None,
    };
    while let Some(round) = stop.run_until_cancelled(keeper.round()).await {
        let why = round.as_ref().err().map(|error| format!("{error:#}"));
        if let Some(why) = &why {
            FAILURES.log(|suppressed| tracing::warn!(why, suppressed, "packs are not up to date; trying again"));
        }
        *server.shelves.failure.lock() = why;
        let pause = Duration::from_millis(server.broker.replica.live().clean_resource_interval).min(LONGEST_PAUSE);
        if !round.unwrap_or(false) && stopped(&stop, pause).await {
            return;
        }
    }
}

impl Keeper {
    /// Returns whether more work is waiting.
    async fn round(&mut self) -> anyhow::Result<bool> {
        let broker = self.server.broker.clone();
        if broker.replica.check_tables().is_err() {
            return Ok(false);
        }
        // A pack that no replica has must not keep the master from writing others.
        let copied = self.complete_store().await;
        self.secure().await?;
        self.clear_store().await?;
        let Some(mastership) = broker.replica.own_mastership().filter(|_| broker.replica.has_caught_up()) else {
            return copied;
        };
        let led = mastership.while_it_lasts(self.lead(&mastership)).await.unwrap_or(Ok(false));
        self.secure().await?;
        Ok(led? | copied?)
    }

    /// Lets retention rely on the packs that are listed now.
    async fn secure(&mut self) -> anyhow::Result<()> {
        let Server { broker, shelves, .. } = &*self.server;
        let (table, promoted) = (broker.queues.pack_table(), broker.replica.promoted_ms());
        listing::report(broker);
        if self.secured.0 != table || (self.secured.1 != promoted && !table.is_empty()) {
            self.secured = (listing::secure(broker).await?, promoted);
        }
        let is_here = |pack: &&Arc<catalog::Pack>| !shelves.lacks(pack);
        let safe = match self.secured.0.all().all(|it| is_here(&it)) {
            true => self.secured.0.clone(),
            false => self.secured.0.all().filter(is_here).cloned().collect(),
        };
        broker.packs.safe.store(Arc::new(safe));
        *broker.packs.safe_under.lock() = self.secured.1;
        Ok(())
    }
}

/// What operators are told, with these topics.
pub(crate) fn storage(server: &Server, mut topics: Vec<TopicStorage>) -> Storage {
    topics.sort_by_key(|it| std::cmp::Reverse(it.bytes()));
    let problems =
        server.shelves.failure.lock().clone().into_iter().chain(server.broker.queues.pack_read_failure()).collect();
    let lacking_packs = server.broker.queues.pack_table().all().filter(|it| server.shelves.lacks(it)).count();
    Storage { topics, problems, lacking_packs }
}

/// [`storage`] as of the last look at the disks.
pub(crate) fn watched_storage(server: &Server) -> Storage {
    storage(server, server.broker.replica.disk_use.topics.load().values().cloned().collect())
}
