//! The simulated network. Streams keep the order of their packets, datagrams do not. A link can be cut in one
//! direction.
//!
//! A cut link holds back the packets that are on their way, as TCP does, and delivers them when it heals: in order
//! within a stream, in any order between streams. When a process is killed, its kernel closes its streams after the
//! data that was sent. A host without power is silent until it is back.

use crate::ctx::{Event, NodeId, SimContext};
use crate::packet::Packet;
use std::collections::{BTreeMap, VecDeque};

pub type ConnId = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Main,
    Ha,
}

/// What a process learns about its connections.
#[derive(Clone, Debug)]
pub enum Incoming {
    /// Another process has connected.
    Opened(Port),
    Connected,
    Failed,
    Data(Packet),
    Closed,
}

enum Wire {
    Open,
    Accepted,
    Refused,
    Data(Packet),
    Closed,
}

struct Conn {
    /// The process that opened the connection, and the one that it connected to.
    ends: [NodeId; 2],
    lives: [u32; 2],
    closed: [bool; 2],
    port: Port,
    /// By sender: the packets that have not arrived.
    queue: [VecDeque<Wire>; 2],
    last: [u64; 2],
}

#[derive(Clone, Copy, Default)]
pub struct Host {
    pub powered: bool,
    /// The number of the running process, if there is one.
    pub life: Option<u32>,
}

pub struct Net {
    pub hosts: Vec<Host>,
    conns: BTreeMap<ConnId, Conn>,
    next: ConnId,
    /// By sender and receiver: whether the link is cut.
    cut: Vec<Vec<bool>>,
    /// Datagrams that wait until a cut link heals.
    held: Vec<(NodeId, NodeId, Packet)>,
    /// By host: how many microseconds longer each packet to it or from it takes, and until when.
    far: Vec<(u64, u64)>,
}

impl Net {
    pub fn new(nodes: usize) -> Net {
        Net {
            hosts: vec![Host { powered: true, life: None }; nodes],
            conns: BTreeMap::new(),
            next: 1,
            cut: vec![vec![false; nodes]; nodes],
            held: Vec::new(),
            far: vec![(0, 0); nodes],
        }
    }

    pub fn delay(&mut self, node: NodeId, by: u64, until: u64) {
        self.far[node.0] = (by, until);
    }

    pub fn end_delays(&mut self) {
        self.far.fill((0, 0));
    }

    pub fn peer(&self, conn: ConnId, of: NodeId) -> Option<NodeId> {
        let ends = self.conns.get(&conn)?.ends;
        Some(if ends[0] == of { ends[1] } else { ends[0] })
    }

    /// Whether packets from `from` to `to` are held back.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut[from.0][to.0]
    }

    /// Returns how many packets of the stream `of` has sent that have not arrived.
    pub fn in_flight(&self, conn: ConnId, of: NodeId) -> usize {
        self.conns.get(&conn).map_or(0, |it| it.queue[usize::from(it.ends[0] != of)].len())
    }
}

impl SimContext {
    fn latency(&mut self, from: NodeId, to: NodeId) -> u64 {
        let delays = [from, to].map(|node| self.net.far[node.0]);
        let delay = delays.iter().filter(|(_, until)| self.now < *until).map(|(by, _)| *by).max().unwrap_or(0);
        let (base, jitter) = (self.profile.latency_us + delay, self.profile.jitter_us);
        let slow = self.rng.chance(self.profile.slow_packets);
        base + self.rng.below(jitter) + if slow { self.rng.below(self.profile.slow_us) } else { 0 }
    }

    /// Opens a connection. The process learns the outcome as [`Incoming::Connected`] or [`Incoming::Failed`], or never.
    pub fn connect(&mut self, from: NodeId, to: NodeId, port: Port) -> ConnId {
        let id = self.net.next;
        self.net.next += 1;
        let life = self.net.hosts[from.0].life.unwrap_or(0);
        let conn = Conn {
            ends: [from, to],
            lives: [life, 0],
            closed: [false, false],
            port,
            queue: [VecDeque::new(), VecDeque::new()],
            last: [0, 0],
        };
        self.net.conns.insert(id, conn);
        self.put(id, 0, Wire::Open);
        id
    }

    pub fn send(&mut self, conn: ConnId, from: NodeId, packet: Packet) {
        if let Some(it) = self.net.conns.get(&conn) {
            let side = usize::from(it.ends[0] != from);
            if !it.closed[side] {
                self.put(conn, side, Wire::Data(packet));
            }
        }
    }

    pub fn close(&mut self, conn: ConnId, by: NodeId) {
        let Some(it) = self.net.conns.get_mut(&conn) else { return };
        let side = usize::from(it.ends[0] != by);
        if !std::mem::replace(&mut it.closed[side], true) {
            self.put(conn, side, Wire::Closed);
        }
    }

    fn put(&mut self, conn: ConnId, side: usize, wire: Wire) {
        let Some((from, to)) = self.net.conns.get(&conn).map(|it| (it.ends[side], it.ends[1 - side])) else { return };
        let (now, latency) = (self.now, self.latency(from, to));
        let it = self.net.conns.get_mut(&conn).expect("it was just found");
        it.queue[side].push_back(wire);
        it.last[side] = (now + latency).max(it.last[side] + 1);
        let at = it.last[side];
        if !self.net.cut[from.0][to.0] {
            self.event_queue.put(at, Event::Arrive { conn, side });
        }
    }

    /// Delivers the next packet of a stream. Returns the receiver and what it learns, or `None` if it learns nothing.
    pub fn arrive(&mut self, conn: ConnId, side: usize) -> Option<(NodeId, u32, Incoming)> {
        let it = self.net.conns.get_mut(&conn)?;
        let (from, to, other) = (it.ends[side], it.ends[1 - side], 1 - side);
        let host = self.net.hosts[to.0];
        if self.net.cut[from.0][to.0] {
            return None;
        }
        let wire = it.queue[side].pop_front()?;
        if !host.powered {
            return None;
        }
        let incoming = match wire {
            Wire::Open => {
                let answer = match host.life {
                    Some(life) => {
                        it.lives[other] = life;
                        Wire::Accepted
                    }
                    None => {
                        it.closed[other] = true;
                        Wire::Refused
                    }
                };
                let opened = Incoming::Opened(it.port);
                self.put(conn, other, answer);
                opened
            }
            Wire::Accepted => Incoming::Connected,
            Wire::Refused => Incoming::Failed,
            Wire::Data(packet) => Incoming::Data(packet),
            Wire::Closed => Incoming::Closed,
        };
        let it = self.net.conns.get_mut(&conn)?;
        let (life, deaf) = (it.lives[other], it.closed[other]);
        if matches!(incoming, Incoming::Closed | Incoming::Failed) {
            it.closed[other] = true;
            if it.closed[side] {
                self.net.conns.remove(&conn);
            }
        }
        (!deaf && host.life == Some(life)).then_some((to, life, incoming))
    }

    /// Sends a packet without a connection. It may be lost or duplicated, or overtake others.
    pub fn datagram(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        if self.rng.chance(self.profile.loss) {
            return;
        }
        if self.net.cut[from.0][to.0] {
            if self.rng.chance(500) {
                self.net.held.push((from, to, packet));
            }
            return;
        }
        // A client sends each message once. TCP repeats none.
        if !matches!(packet, Packet::Send(_)) && self.rng.chance(self.profile.duplicates) {
            let at = self.now + self.latency(from, to);
            self.event_queue.put(at, Event::Datagram { from, to, packet: packet.clone() });
        }
        let at = self.now + self.latency(from, to);
        self.event_queue.put(at, Event::Datagram { from, to, packet });
    }

    /// Whether a datagram that is due now arrives.
    pub fn takes_datagram(&self, from: NodeId, to: NodeId) -> bool {
        !self.net.cut[from.0][to.0] && self.net.hosts[to.0].life.is_some()
    }

    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.net.cut[from.0][to.0] = true;
    }

    pub fn heal(&mut self, from: NodeId, to: NodeId) {
        if !std::mem::replace(&mut self.net.cut[from.0][to.0], false) {
            return;
        }
        let mut streams = Vec::new();
        for (id, it) in &self.net.conns {
            for side in 0..2 {
                if (it.ends[side], it.ends[1 - side]) == (from, to) {
                    streams.push((*id, side, it.queue[side].len()));
                }
            }
        }
        for (conn, side, count) in streams {
            // Each stream continues at a time of its own.
            let mut at = self.now + self.latency(from, to) * 3;
            for _ in 0..count {
                at += self.rng.below(50) + 1;
                self.event_queue.put(at, Event::Arrive { conn, side });
            }
        }
        let (go, stay) = std::mem::take(&mut self.net.held).into_iter().partition(|it| (it.0, it.1) == (from, to));
        self.net.held = stay;
        for (from, to, packet) in go {
            let at = self.now + self.rng.below(20_000);
            self.event_queue.put(at, Event::Datagram { from, to, packet });
        }
    }

    /// Closes the streams of a process that has ended, as its kernel does: after the data that was sent.
    pub fn hang_up(&mut self, node: NodeId) {
        let all: Vec<ConnId> = self.net.conns.iter().filter(|it| it.1.ends.contains(&node)).map(|it| *it.0).collect();
        all.into_iter().for_each(|conn| self.close(conn, node));
    }

    /// Cuts the power of a host. Some of what it sent is lost, and it is silent until it is back.
    pub fn go_dark(&mut self, node: NodeId) {
        for it in self.net.conns.values_mut() {
            for side in (0..2).filter(|side| it.ends[*side] == node) {
                it.queue[side].truncate(self.rng.below(it.queue[side].len() as u64 + 1) as usize);
                // The end of the stream may be lost, too. The host sends it again when it is back.
                it.closed[side] = false;
            }
        }
    }

    /// Breaks all streams between two nodes. Both ends learn of it, each at its own time.
    pub fn reset(&mut self, a: NodeId, b: NodeId) {
        let between = |it: &Conn| it.ends == [a, b] || it.ends == [b, a];
        let all: Vec<ConnId> = self.net.conns.iter().filter(|it| between(it.1)).map(|it| *it.0).collect();
        for conn in all {
            for side in 0..2 {
                if let Some(it) = self.net.conns.get_mut(&conn) {
                    it.queue[side].truncate(self.rng.below(it.queue[side].len() as u64 + 1) as usize);
                }
                self.put(conn, side, Wire::Closed);
            }
        }
    }
}
