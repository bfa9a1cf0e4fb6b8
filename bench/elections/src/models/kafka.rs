//! One partition of Kafka with ZooKeeper, `acks=all` and `min.insync.replicas=2`, from the manual's chapter on
//! replication. The broker that creates `/controller` elects the first live member of the ISR. Followers truncate by
//! leader epochs (KIP-101, KIP-279), and the high watermark waits for proposed members of the ISR, too (KIP-497).
//!
//! The leader writes the ISR to ZooKeeper itself, as before Kafka 2.7, and only it removes dead followers. KRaft,
//! preferred leaders, controlled shutdown and eligible leader replicas are left out.

use crate::model::*;

const MIN_INSYNC_REPLICAS: usize = 2;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Variant {
    #[default]
    Whole,
    /// `unclean.leader.election.enable=true`.
    Unclean,
}

/// Tells the processes of one broker apart, as its broker epoch does (KIP-380).
type Session = Tick;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    leader: Option<(Id, Session)>,
    epoch: usize,
    isr: Vec<Id>,
    version: usize,
}

#[derive(Clone, Default, PartialEq)]
pub struct Znodes {
    brokers: [Option<Session>; NODES],
    controller: Option<Id>,
    controller_epoch: usize,
    partition: Partition,
}

impl std::fmt::Debug for Znodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let live: Vec<_> = (0..NODES).filter(|it| self.brokers[*it].is_some()).collect();
        write!(f, "brokers: {live:?}, controller: {:?}", self.controller)
    }
}

#[derive(Clone, Debug)]
pub enum Message {
    Ping(Session),
    /// It stands for the reads and retries that make up for lost messages.
    Pong(Znodes),
    /// A watch fires, and the broker reads.
    Changed(Znodes),
    CreateController,
    SetLeader {
        controller_epoch: usize,
        to: Partition,
    },
    SetIsr(Partition),
    LeaderAndIsr(Partition),
    LeaderAndIsrAgain(Partition),
    Fetch {
        epoch: usize,
        offset: usize,
        last_epoch: usize,
    },
    Records {
        epoch: usize,
        offset: usize,
        records: Entries<(usize, Value)>,
    },
    Diverging {
        epoch: usize,
        offset: usize,
        last_epoch: usize,
        end: usize,
    },
}

/// A broker, or ZooKeeper.
#[derive(Default)]
pub struct Kafka {
    variant: Variant,
    /// Each record has its leader epoch.
    log: Vec<(usize, Value)>,
    me: (Id, Session),
    /// ZooKeeper's data, or what a broker has last read of it.
    znodes: Znodes,
    partition: Partition,
    proposed: Option<Partition>,
    epoch_start: usize,
    high_watermark: usize,
    ends: [usize; NODES],
    /// The end of the leader's log at each follower's last fetch.
    targets: [usize; NODES],
    /// When ZooKeeper has last heard each broker, or when each follower has last caught up.
    fresh: [Tick; NODES],
}

impl Kafka {
    fn as_zookeeper(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let (before, it) = (self.znodes.clone(), &mut self.znodes);
        for id in (0..NODES).filter(|id| cx.now > self.fresh[*id] + TIMEOUT) {
            it.brokers[id] = None;
            it.controller.take_if(|it| *it == id);
        }
        match message {
            // A restarted broker cannot register until its old session has expired.
            Message::Ping(session) if it.brokers[from].is_none_or(|it| it == session) => {
                (it.brokers[from], self.fresh[from]) = (Some(session), cx.now);
                cx.send(from, Message::Pong(before.clone()));
            }
            Message::CreateController if it.controller.is_none() => {
                (it.controller, it.controller_epoch) = (Some(from), it.controller_epoch + 1);
            }
            Message::SetLeader { controller_epoch, .. } if controller_epoch != it.controller_epoch => {}
            Message::SetLeader { to, .. } | Message::SetIsr(to) if to.version == it.partition.version => {
                it.partition = Partition { version: to.version + 1, ..to };
            }
            _ => {}
        }
        match it.controller {
            _ if *it == before => {}
            Some(controller) => cx.send(controller, Message::Changed(it.clone())),
            None => cx.broadcast(Message::Changed(it.clone())),
        }
    }

    fn on_znodes(&mut self, cx: &mut Context<Message>, znodes: Znodes) {
        if znodes.partition.epoch == self.partition.epoch && znodes.partition.version > self.partition.version {
            (self.partition, self.proposed) = (znodes.partition.clone(), None);
        }
        let before = std::mem::replace(&mut self.znodes, znodes);
        match self.znodes.controller {
            None => cx.send(SERVICE, Message::CreateController),
            Some(id) if id == cx.me => self.as_controller(cx, before.partition.epoch),
            Some(_) => {}
        }
    }

    fn as_controller(&mut self, cx: &mut Context<Message>, announced: usize) {
        let Znodes { brokers, controller_epoch, partition, .. } = self.znodes.clone();
        if partition.leader.is_some_and(|(id, session)| brokers[id] == Some(session)) {
            let message = if partition.epoch > announced { Message::LeaderAndIsr } else { Message::LeaderAndIsrAgain };
            cx.broadcast(message(partition.clone()));
            return self.receive(cx, cx.me, message(partition));
        }
        let mut live = (0..NODES).filter(|id| brokers[*id].is_some());
        let mut isr: Vec<_> = live.clone().filter(|id| partition.epoch == 0 || partition.isr.contains(id)).collect();
        if isr.is_empty() && self.variant == Variant::Unclean {
            isr.extend(live.next());
        }
        if let Some(&id) = isr.first() {
            let to = Partition { leader: brokers[id].map(|it| (id, it)), epoch: partition.epoch + 1, isr, ..partition };
            cx.send(SERVICE, Message::SetLeader { controller_epoch, to });
        }
    }

    /// The last epoch of the log that is not newer than `epoch`, and its end.
    fn end_of(&self, epoch: usize) -> (usize, usize) {
        let end = self.log.partition_point(|it| it.0 <= epoch);
        (self.log[..end].last().map_or(0, |it| it.0), end)
    }

    fn on_fetch(&mut self, cx: &mut Context<Message>, from: Id, offset: usize, theirs: usize) {
        let (epoch, (last_epoch, end)) = (self.partition.epoch, self.end_of(theirs));
        if last_epoch != theirs || end < offset {
            return cx.send(from, Message::Diverging { epoch, offset, last_epoch, end });
        }
        if offset >= std::mem::replace(&mut self.targets[from], self.log.len()) {
            self.fresh[from] = cx.now;
        }
        (self.ends[from], self.ends[cx.me]) = (offset, self.log.len());
        cx.send(from, Message::Records { epoch, offset, records: Entries(self.log[offset..].to_vec()) });
        let maximal = self.partition.isr.iter().chain(self.proposed.iter().flat_map(|it| &it.isr));
        if self.partition.isr.len() >= MIN_INSYNC_REPLICAS {
            let end = maximal.map(|id| self.ends[*id]).min().unwrap_or(0);
            cx.commit(&mut self.high_watermark, end, |offset| self.log[offset].1);
        }
    }

    fn maintain_isr(&mut self, cx: &mut Context<Message>) {
        let has_all =
            |id| self.partition.isr.contains(&id) || self.ends[id] >= self.high_watermark.max(self.epoch_start);
        let isr: Vec<_> =
            (0..NODES).filter(|&id| id == cx.me || cx.now <= self.fresh[id] + TIMEOUT && has_all(id)).collect();
        if isr != self.partition.isr {
            self.proposed.get_or_insert(Partition { isr, ..self.partition });
        }
        self.proposed.iter().for_each(|it| cx.send(SERVICE, Message::SetIsr(it.clone())));
    }
}

impl Model for Kafka {
    type Variant = Variant;
    type Message = Message;
    const SERVICE: Option<&str> = Some("ZooKeeper");

    fn new(_: Id, variant: Variant) -> Kafka {
        Kafka { variant, ..Kafka::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        *self = Kafka { log: std::mem::take(&mut self.log), me: (cx.me, cx.now), ..Kafka::new(cx.me, self.variant) };
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        if cx.me == SERVICE || !cx.heartbeat_is_due() {
            return;
        }
        let (epoch, (last_epoch, offset)) = (self.partition.epoch, self.end_of(usize::MAX));
        match self.partition.leader {
            Some(leader) if leader == self.me => self.maintain_isr(cx),
            Some((leader, _)) => cx.send(leader, Message::Fetch { epoch, offset, last_epoch }),
            None => {}
        }
        cx.send(SERVICE, Message::Ping(self.me.1));
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let asked = (self.partition.epoch, self.log.len());
        match message {
            _ if cx.me == SERVICE => self.as_zookeeper(cx, from, message),
            Message::Pong(znodes) | Message::Changed(znodes) => self.on_znodes(cx, znodes),
            Message::LeaderAndIsr(it) | Message::LeaderAndIsrAgain(it) if it.epoch > self.partition.epoch => {
                (self.partition, self.proposed, self.high_watermark) = (it, None, 0);
                (self.ends, self.targets) = Default::default();
                (self.epoch_start, self.fresh) = (self.log.len(), [cx.now; NODES]);
            }
            Message::Fetch { epoch, offset, last_epoch } if self.leads() == Some(epoch) => {
                self.on_fetch(cx, from, offset, last_epoch);
            }
            Message::Records { epoch, offset, records } if (epoch, offset) == asked => self.log.extend(records.0),
            Message::Diverging { epoch, offset, last_epoch, end } if (epoch, offset) == asked => {
                self.log.truncate(end.min(self.end_of(last_epoch).1));
            }
            _ => {}
        }
    }

    fn write(&mut self, _: &mut Context<Message>, value: Value) {
        if self.partition.isr.len() >= MIN_INSYNC_REPLICAS {
            self.log.push((self.partition.epoch, value));
        }
    }

    fn leads(&self) -> Option<usize> {
        (self.partition.leader == Some(self.me)).then_some(self.partition.epoch)
    }

    fn data(&self) -> Vec<Value> {
        self.log.iter().map(|it| it.1).collect()
    }

    fn elects(message: &Message) -> bool {
        use Message::*;
        matches!(message, Changed(_) | CreateController | SetLeader { .. } | SetIsr(_) | LeaderAndIsr(_))
    }
}
