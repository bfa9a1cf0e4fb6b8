//! Sends through a proxy as the user `shop`. No send may fail.

use baton_tests::{TIMEOUT, wait_until};
use client::{Message, Producer, ProducerOptions};
use node::tls::ClientTls;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

pub const BODY: &str = "a body under load";

/// The thread ends when this is dropped.
pub struct Load {
    sent: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Load {
    pub fn start(proxy: &str, trust: &Path, password: &str) -> Load {
        let options = ProducerOptions {
            namesrv: vec![proxy.to_owned()],
            credentials: Some(("shop".to_owned(), password.to_owned())),
            tls: ClientTls::trusting(trust).expect("an authority"),
            send_timeout: TIMEOUT,
            ..ProducerOptions::default()
        };
        let sent = Arc::new(AtomicU64::new(0));
        let counter = Arc::downgrade(&sent);
        let send = async move {
            let producer = Producer::start(options);
            while let Some(sent) = counter.upgrade() {
                producer.send(&Message::new("orders", BODY)).await.expect("no send fails");
                sent.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let thread = std::thread::spawn(|| tokio::runtime::Runtime::new().expect("a runtime").block_on(send));
        let load = Load { sent, thread };
        load.goes_on();
        load
    }

    /// Waits for further sends.
    pub fn goes_on(&self) {
        let wanted = self.sent.load(Ordering::Relaxed) + 20;
        wait_until("further sends", TIMEOUT, || {
            self.sent.load(Ordering::Relaxed) >= wanted || self.thread.is_finished()
        });
        assert!(!self.thread.is_finished(), "a send has failed");
    }

    pub fn stop(self) {
        drop(self.sent);
        self.thread.join().expect("no send has failed");
    }
}
