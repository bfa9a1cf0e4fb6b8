//! The queue between the handlers of requests and the driver that forwards them.

use super::idempotency::Forwarding;
use super::recover::Origin;
use crate::wire::{BROKER_SET, FROM_PULL};
use forwarding::pause::Pauses;
use forwarding::queue::{ConnectionId, ForwardRefusal, RequestId};
use node::remoting::Connection;
use parking_lot::Mutex;
use proto::forward::ForwardHeader;
use proto::header::UpdateConsumerOffsetRequest;
use proto::remoting::Frame;
use proto::{Epoch, Millis, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// Requests that may wait for the driver, which takes all of them at once. The configuration limits how many it keeps.
/// Only the limits of their connections bound those that others have passed on, or that this replica has appended.
const CAPACITY: usize = 16_384;
/// Waiting reads come in bursts, and leave so many of these places free.
const KEPT_FOR_WRITES: usize = 4_096;

/// The connection id of requests that this replica makes itself.
const OWN_CONNECTION: ConnectionId = 0;

/// Takes the requests that this replica cannot answer itself.
pub struct Forward {
    request_ids: AtomicU64,
    sender: mpsc::Sender<Entry>,
    /// The driver takes this when it starts.
    receiver: Mutex<Option<mpsc::Receiver<Entry>>>,
    waiting: Arc<Waiting>,
    /// Whether the driver has an open connection to the master.
    reaches_master: watch::Sender<bool>,
    pub pauses: Arc<Pauses>,
}

#[derive(Default)]
struct Waiting {
    /// Requests that have entered and are not answered.
    all: AtomicUsize,
    /// Those of them that later requests of their connection must not overtake.
    by_connection: Mutex<BTreeMap<ConnectionId, usize>>,
}

/// Counts one request in [`Waiting`] until it is dropped.
pub(super) struct WaitingPermit {
    waiting: Arc<Waiting>,
    pub(super) connection_id: ConnectionId,
    holds_connection: bool,
}

impl WaitingPermit {
    /// Makes later requests of the connection enter the queue, too.
    pub(super) fn hold_connection(&mut self) {
        if !std::mem::replace(&mut self.holds_connection, true) {
            *self.waiting.by_connection.lock().entry(self.connection_id).or_default() += 1;
        }
    }

    /// Lets later requests pass the queue by, because this replica has appended the request. Otherwise a connection
    /// that always has a send under way would stay in the queue for ever, and be bound by its limits.
    pub(super) fn release_connection(&mut self) {
        if !std::mem::take(&mut self.holds_connection) {
            return;
        }
        let mut by_connection = self.waiting.by_connection.lock();
        if let Some(count) = by_connection.get_mut(&self.connection_id) {
            *count -= 1;
            if *count == 0 {
                by_connection.remove(&self.connection_id);
            }
        }
    }
}

impl Drop for WaitingPermit {
    fn drop(&mut self) {
        self.release_connection();
        self.waiting.all.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A request as the driver gets it.
pub(super) struct Entry {
    pub(super) permit: WaitingPermit,
    pub(super) request_id: RequestId,
    pub(super) command: Frame,
    pub(super) forwarding: Forwarding,
    pub(super) forward_header: Option<ForwardHeader>,
    /// The connection that waits for the answer. `None` if this replica made the request itself and needs no answer.
    pub(super) requester: Option<(Arc<Connection>, oneshot::Sender<Frame>)>,
    /// Set if this replica appended the send, and its mastership ended before the acknowledgement.
    pub(super) deposed_append: Option<DeposedAppend>,
    /// Set for a send that a proxy repeats: the time since its first attempt.
    pub(super) repeat_age: Option<Millis>,
    pub(super) origin: Origin,
    /// Whether earlier sends of its connection still waited for their acknowledgement. They may yet enter the queue.
    pub(super) has_predecessors: bool,
    /// How long ago it may have reached this host.
    pub(super) age: Millis,
}

impl Entry {
    pub(super) fn may_be_appended(&self) -> bool {
        self.deposed_append.is_some() || self.repeat_age.is_some()
    }
}

/// The bytes of the send are `begin..end`. `answer` is for the client if they survive the change of the master.
pub(super) struct DeposedAppend {
    pub(super) answer: Frame,
    pub(super) epoch: Epoch,
    pub(super) begin: Offset,
    pub(super) end: Offset,
}

impl Default for Forward {
    fn default() -> Forward {
        let (sender, receiver) = mpsc::channel(Semaphore::MAX_PERMITS);
        Forward {
            request_ids: AtomicU64::new(1),
            sender,
            receiver: Mutex::new(Some(receiver)),
            waiting: Arc::default(),
            reaches_master: watch::Sender::new(false),
            pauses: Arc::default(),
        }
    }
}

impl Forward {
    pub fn request_id(&self) -> RequestId {
        self.request_ids.fetch_add(1, Ordering::Relaxed)
    }

    /// Number of requests that [`Forward`] has not answered yet.
    pub fn count(&self) -> usize {
        self.waiting.all.load(Ordering::Acquire)
    }

    /// Whether this slave can forward requests to its master now.
    pub fn reaches_master(&self) -> bool {
        *self.reaches_master.borrow()
    }

    pub async fn until_master_is_unreachable(&self) {
        let _self_has_the_sender = self.reaches_master.subscribe().wait_for(|reaches| !reaches).await.is_ok();
    }

    pub(super) fn set_reaches_master(&self, reaches: bool) {
        self.reaches_master.send_if_modified(|known| std::mem::replace(known, reaches) != reaches);
    }

    /// Whether no earlier request of this connection waits.
    pub(super) fn is_free(&self, connection_id: ConnectionId) -> bool {
        self.count() == 0 || !self.waiting.by_connection.lock().contains_key(&connection_id)
    }

    pub(super) fn permit(&self, connection_id: ConnectionId) -> WaitingPermit {
        self.waiting.all.fetch_add(1, Ordering::AcqRel);
        let mut permit = WaitingPermit { waiting: self.waiting.clone(), connection_id, holds_connection: false };
        permit.hold_connection();
        permit
    }

    /// Passes a request to the driver. Refused if too many wait for it, or if it has ended.
    pub(super) fn enqueue(&self, entry: Entry) -> Result<(), ForwardRefusal> {
        let is_in_doubt = entry.may_be_appended();
        let most = if entry.forwarding.is_waiting_read { CAPACITY - KEPT_FOR_WRITES } else { CAPACITY };
        let is_limited = entry.forward_header.is_none() && !is_in_doubt;
        if is_limited && self.sender.max_capacity() - self.sender.capacity() >= most {
            return Err(ForwardRefusal::Full);
        }
        self.sender
            .try_send(entry)
            .map_err(|_| if is_in_doubt { ForwardRefusal::Unknown } else { ForwardRefusal::ShuttingDown })
    }

    /// Forwards a consumer offset that came with a pull.
    pub fn commit(&self, broker_set: &str, progress: &UpdateConsumerOffsetRequest) {
        let command = Frame::request(proto::code::request::UPDATE_CONSUMER_OFFSET).with_header(progress);
        let command = command.with_ext(FROM_PULL, true).with_ext(BROKER_SET, broker_set);
        let permit = self.permit(OWN_CONNECTION);
        let request_id = self.request_id();
        let entry = Entry {
            permit,
            request_id,
            command,
            forwarding: Forwarding::REPEATABLE,
            forward_header: None,
            requester: None,
            deposed_append: None,
            repeat_age: None,
            origin: Origin::default(),
            has_predecessors: false,
            age: 0,
        };
        // If the queue is full, this offset is dropped. The next pull brings a newer one.
        let _full = self.enqueue(entry);
    }

    /// For the driver, which takes them once.
    pub(super) fn take_entries(&self) -> Option<mpsc::Receiver<Entry>> {
        self.receiver.lock().take()
    }
}
