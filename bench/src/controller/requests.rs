//! Sends requests to the present controller leader, as brokers do.

use super::group::GROUP_TIMEOUT;
use anyhow::bail;
use client::{Admin, AdminOptions};
use parking_lot::Mutex;
use proto::code::response;
use proto::remoting::Frame;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The number of connections. Each has many requests under way.
const CONNECTIONS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct LeaderClient(Arc<Shared>);

struct Shared {
    admins: Vec<Admin>,
    controllers: String,
    leader: Mutex<String>,
    /// Only one task at a time asks for the leader, however many requests have failed. More would delay the new leader.
    looking: tokio::sync::Mutex<()>,
    next: AtomicUsize,
}

impl LeaderClient {
    pub(super) fn new(controllers: Vec<String>) -> LeaderClient {
        let options = AdminOptions { timeout: TIMEOUT, ..AdminOptions::default() };
        let admins = (0..CONNECTIONS).map(|_| Admin::new(options.clone())).collect();
        let leader = Mutex::new(controllers.first().cloned().unwrap_or_default());
        let (controllers, next) = (controllers.join(";"), AtomicUsize::new(0));
        LeaderClient(Arc::new(Shared { admins, controllers, leader, looking: Default::default(), next }))
    }

    /// Returns the leader's answer, whatever it is. After a failure the request is repeated, perhaps at another leader.
    /// So repeating it must do no harm.
    pub(super) async fn leader(&self, request: Frame) -> anyhow::Result<Frame> {
        let deadline = Instant::now() + GROUP_TIMEOUT;
        let admin = &self.0.admins[self.0.next.fetch_add(1, Ordering::Relaxed) % CONNECTIONS];
        loop {
            let leader = self.0.leader.lock().clone();
            let why = match admin.call(&leader, request.clone()).await {
                Ok(answer) if answer.code != response::CONTROLLER_NOT_LEADER && !is_unknown(&answer) => {
                    return Ok(answer);
                }
                Ok(answer) => answer.remark.unwrap_or_default(),
                Err(why) => why.to_string(),
            };
            if Instant::now() > deadline {
                bail!("request {} was not answered within {} s: {why}", request.code, GROUP_TIMEOUT.as_secs());
            }
            tokio::time::sleep(RETRY).await;
            self.look(admin, &leader).await;
        }
    }

    async fn look(&self, admin: &Admin, failed: &str) {
        let _looking = self.0.looking.lock().await;
        if *self.0.leader.lock() != failed {
            // Another task has found the new leader meanwhile.
            return;
        }
        if let Ok(found) = admin.controller_leader(&self.0.controllers).await {
            *self.0.leader.lock() = found;
        }
    }
}

/// Whether the leader could not tell if the request was committed.
fn is_unknown(answer: &Frame) -> bool {
    answer.code == response::SYSTEM_ERROR
}
