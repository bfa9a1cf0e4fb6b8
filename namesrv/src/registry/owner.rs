//! The task that owns the tables. It publishes each change before it answers it, so a peer that was told of success
//! finds the change.

use super::{Inbox, Input};
use crate::kv::KvConfig;
use crate::published::Published;
use crate::route::{ConnectionId, Source};
use crate::rpc::{Answer, Content, Keeping, Nameserver, Registering, Save};
use crate::saved::save_kv;
use arc_swap::ArcSwap;
use node::atomic_file::{self, Readers};
use node::clock::monotonic_ms;
use node::properties::write_settings;
use node::remoting::Connection;
use proto::code::response;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::info;

/// Changes that are published together. Each publication copies the list of topics, which takes a millisecond for
/// 10,000.
const TOGETHER: usize = 64;
/// Changed settings that may wait to be written. Each holds the text of its file. Further changes are refused.
const UNSAVED: usize = 64;

pub(crate) async fn run(inbox: Inbox, stop: CancellationToken) {
    let Inbox { mut inputs, published } = inbox;
    let (unsaved, saves) = mpsc::channel(UNSAVED);
    let nameserver = published.load().nameserver.clone();
    let saving = tokio::spawn(save(saves, nameserver.kv.clone()));
    let mut owner = Owner { nameserver, published, brokers: BTreeMap::new(), unsaved, answers: Vec::new() };
    let mut batch = Vec::with_capacity(TOGETHER);
    let mut next_scan = monotonic_ms();
    loop {
        let pause = Duration::from_millis(next_scan.saturating_sub(monotonic_ms()));
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = tokio::time::sleep(pause) => {
                owner.scan();
                let interval = owner.nameserver.config.scan_not_active_broker_interval.max(1);
                next_scan = monotonic_ms().saturating_add(interval);
            }
            count = inputs.recv_many(&mut batch, TOGETHER) => if count == 0 { break },
        }
        node::time_slice::preemptible(|| {
            batch.drain(..).for_each(|input| owner.step(input));
            owner.publish();
        });
    }
    // The last changes must be written before the process ends.
    drop(owner);
    if let Err(error) = saving.await {
        tracing::error!(%error, "the task that keeps settings failed");
    }
}

struct Owner {
    nameserver: Nameserver,
    published: Arc<ArcSwap<Published>>,
    /// Connections over which brokers have registered. They are closed when their brokers expire.
    brokers: BTreeMap<ConnectionId, Arc<Connection>>,
    unsaved: mpsc::Sender<Unsaved>,
    /// Answers that are sent when their changes are published.
    answers: Vec<Box<dyn FnOnce() + Send>>,
}

/// A changed setting, with the answer that is sent once it is written.
struct Unsaved {
    save: Save,
    answer: Frame,
    reply: oneshot::Sender<Frame>,
}

impl Owner {
    fn step(&mut self, input: Input) {
        match input {
            Input::Change { request, reply } => {
                let Answer { command, save } = self.nameserver.change(monotonic_ms(), &request);
                match save {
                    Some(save) => self.save(Unsaved { save, answer: command, reply }),
                    None => self.answer(reply, command),
                }
            }
            // The end of this connection was already reported, so no later event would remove the broker.
            Input::Register { from, .. } if from.is_closed() => {}
            Input::Register { from, registration, reply } => {
                let outcome = self.nameserver.register_broker(monotonic_ms(), *registration);
                let rival = match &outcome {
                    Registering::Contested { connection, .. } => self.brokers.get(connection).cloned(),
                    Registering::Answered(_) => {
                        self.brokers.insert(from.id, from);
                        None
                    }
                };
                self.answer(reply, (outcome, rival));
            }
            Input::Known(reply) => self.answer(reply, self.nameserver.table.known(monotonic_ms())),
            Input::Reconcile(round, peers) => self.nameserver.reconcile(monotonic_ms(), round, peers),
            Input::Closed(connection) => self.closed(connection, "its connection closed"),
            Input::Forget(connection) => self.closed(connection, "it does not answer"),
            Input::ConnectionOf(replica, reply) => {
                let connection = self.nameserver.table.connection_of(&replica.broker_name, replica.broker_id);
                self.answer(reply, connection.and_then(|id| self.brokers.get(&id)).cloned());
            }
        }
    }

    /// Queues an answer. The change stays even if the peer is gone by then.
    fn answer<T: Send + 'static>(&mut self, reply: oneshot::Sender<T>, answer: T) {
        self.answers.push(Box::new(move || drop(reply.send(answer))));
    }

    fn save(&mut self, change: Unsaved) {
        use mpsc::error::TrySendError::{Closed, Full};
        if let Err(Full(change) | Closed(change)) = self.unsaved.try_send(change) {
            let why = "changed in memory, and not kept: too many changes wait to be written; repeat it in a while";
            self.answer(change.reply, Frame::error(response::SYSTEM_BUSY, why));
        }
    }

    fn closed(&mut self, connection: ConnectionId, why: &str) {
        self.brokers.remove(&connection);
        for gone in self.nameserver.table.closed(monotonic_ms(), connection) {
            info!(broker_set = gone.broker_set, address = gone.address, why, "broker removed");
        }
    }

    fn scan(&mut self) {
        for (gone, connection) in self.nameserver.table.expire(monotonic_ms()) {
            let why = "silent for longer than its timeout";
            info!(broker_set = gone.broker_set, address = gone.address, why, "broker removed");
            if let Some(connection) = self.brokers.remove(&connection) {
                connection.close();
            }
        }
    }

    fn publish(&mut self) {
        if self.published.load().nameserver.revision() != self.nameserver.revision() {
            let replicas = self.nameserver.table.count_replicas(Source::Preserved);
            if replicas > self.published.load().nameserver.table.count_replicas(Source::Preserved) {
                tracing::warn!(replicas, "lost brokers stay in the routes until the peers agree that they are gone");
            }
            self.published.store(Arc::new(Published::new(self.nameserver.clone())));
        }
        self.answers.drain(..).for_each(|send| send());
    }
}

/// Writes settings to disk, then answers the requests that changed them. If a file was changed several times, the last
/// version has all changes. `on_disk` are the key-value settings that the process has read at its start.
async fn save(mut unsaved: mpsc::Receiver<Unsaved>, mut on_disk: Arc<KvConfig>) {
    let mut batch = Vec::new();
    while unsaved.recv_many(&mut batch, UNSAVED).await > 0 {
        let newest: BTreeMap<_, _> = batch.iter().map(|it| (it.save.path.clone(), it.save.clone())).collect();
        let known = on_disk.clone();
        let written = tokio::task::spawn_blocking(move || {
            let write = |it: Save| {
                let written = match &it.content {
                    Content::Whole(text) => atomic_file::replace_with_backup(&it.path, text, Readers::OwnerOnly),
                    Content::KeyValues(all, _) => save_kv(&it.path, &known, all),
                    Content::Settings(settings) => write_settings(&it.path, settings),
                };
                written.err().map(|e| (it.path, e.to_string()))
            };
            newest.into_values().filter_map(write).collect::<BTreeMap<_, _>>()
        });
        let failed = match written.await {
            Ok(failed) => failed,
            Err(e) => batch.iter().map(|it| (it.save.path.clone(), e.to_string())).collect(),
        };
        for Unsaved { save, answer, reply } in batch.drain(..) {
            let why = failed.get(&save.path);
            // The peer may be gone.
            let _ = reply.send(match why {
                Some(why) => not_saved(&save, why, answer),
                None => answer,
            });
            if let (None, Content::KeyValues(all, _)) = (why, save.content) {
                on_disk = all;
            }
        }
    }
}

fn not_saved(save: &Save, why: &str, answer: Frame) -> Frame {
    let path = save.path.display();
    tracing::error!(%path, why, "cannot save");
    let remark = format!("changed in memory, but {path} cannot be written: {why}");
    match save.content {
        Content::KeyValues(_, Keeping::IfPossible) => Frame { remark: Some(remark), ..answer },
        _ => Frame::error(response::SYSTEM_ERROR, remark),
    }
}
