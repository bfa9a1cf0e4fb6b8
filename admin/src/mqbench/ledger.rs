//! Checks that each acknowledged message reaches each subscribed group, while the caller breaks the cluster. Begin with
//! [`Ledger::start`].
//!
//! Each topic has six groups, which pull, pop and receive by gRPC, directly and through `mqproxy`. One topic lasts for
//! the whole run. Others are created, get more queues, are read to their end and are deleted, one after the other,
//! because the first messages of a queue and of a group are the easiest to skip.
//!
//! `life` takes one topic through all that, `consumers` reads it, and `book` counts. `entrance` finds the master.

mod book;
mod consumers;
mod entrance;
mod life;

pub use book::Report;

use life::{Life, Span};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Short-lived topics at a time. While one waits for a message to become visible again, the other goes on.
const SHORT_LIVED: usize = 2;

#[derive(Clone, Debug)]
pub struct Setup {
    pub namesrv: String,
    pub broker_set: String,
    pub proxy_remoting: String,
    pub proxy_grpc: String,
    /// A message whose answer was lost comes again after this time, and the run's end waits for it. The brokers'
    /// `minInvisibleTimeMillsForRecv` has to allow it.
    pub invisible_ms: i64,
}

/// Its clients end when it is dropped.
pub struct Ledger {
    run: Arc<Run>,
    tasks: JoinSet<()>,
}

/// What the topics of a run share.
struct Run {
    setup: Setup,
    stop: CancellationToken,
    report: Mutex<Report>,
}

impl Ledger {
    /// Needs a tokio runtime.
    pub fn start(setup: Setup) -> Ledger {
        let run = Arc::new(Run { setup, stop: CancellationToken::new(), report: Mutex::default() });
        let spans = [Span::WholeRun].into_iter().chain([Span::Short; SHORT_LIVED]);
        let tasks = (0..).zip(spans).map(|(series, span)| run.clone().keep_topics(series, span)).collect();
        Ledger { run, tasks }
    }

    /// Stops the producers, and waits for the groups. The cluster has to be whole.
    pub async fn finish(self) -> Report {
        self.run.stop.cancel();
        self.tasks.join_all().await;
        self.run.report.lock().clone()
    }
}

impl Run {
    async fn keep_topics(self: Arc<Self>, series: u32, span: Span) {
        let mut name = 0;
        for number in 0.. {
            let life = Life::new(&self, format!("ledger-{series}-{name}"), (series, number));
            // A deletion without an answer may still come, and would hit the next topic of this name.
            name += u32::from(!life.live(span).await);
            if self.stop.is_cancelled() {
                return;
            }
        }
    }
}
