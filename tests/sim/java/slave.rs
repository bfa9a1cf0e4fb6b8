//! RocketMQ's slave (`AutoSwitchHAClient`). After every error it waits for five seconds, and after a cut it is silent
//! for as long. It acknowledges bytes that it has written, whether or not they are on disk.

use super::{Host, epochs};
use crate::disk::LOG_FILE;
use crate::net::{ConnId, Port};
use crate::packet::Packet;
use ha::MasterAddress;
use proto::ha::{EpochEntry, MasterHandshake, SlaveHandshake, SlaveKind, TransferHeader};
use proto::{BrokerId, Epoch, Millis, Offset};

const AGAIN_MS: Millis = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    Handshake,
    Transfer,
}

pub struct Following {
    pub master: MasterAddress,
    state: State,
    conn: Option<ConnId>,
    /// When to connect. The nameservers have to tell the master's HA address first, and each failure costs five
    /// seconds.
    connect_at: Millis,
    received_epoch: Epoch,
    reported: Offset,
    read_at: Millis,
    written_at: Millis,
    body_left: usize,
}

impl Following {
    pub fn new(master: MasterAddress, connect_at: Millis) -> Following {
        Following {
            master,
            state: State::Ready,
            conn: None,
            connect_at,
            received_epoch: Epoch(-1),
            reported: 0,
            read_at: 0,
            written_at: 0,
            body_left: 0,
        }
    }

    pub fn owns(&self, conn: ConnId) -> bool {
        self.conn == Some(conn)
    }

    pub fn copies(&self) -> bool {
        self.state == State::Transfer
    }

    pub fn drop_link(&mut self, host: &mut Host<'_>) {
        if let Some(conn) = self.conn.take() {
            host.close(conn);
        }
        (self.state, self.body_left) = (State::Ready, 0);
        self.connect_at = host.now() + AGAIN_MS;
    }

    pub fn tick(&mut self, host: &mut Host<'_>) {
        let now = host.now();
        match self.conn {
            None if now >= self.connect_at => {
                if let Some(to) = host.ctx.at(&self.master.address) {
                    self.conn = Some(host.ctx.connect(host.node, to, Port::Ha));
                    self.read_at = now;
                }
            }
            None => {}
            Some(_) if now >= self.read_at + host.ctx.profile.ha_silence_ms => self.drop_link(host),
            Some(_) if self.state == State::Transfer && now >= self.written_at + host.ctx.profile.ha_heartbeat_ms => {
                self.acknowledge(host, self.reported);
            }
            Some(_) => {}
        }
    }

    pub fn connected(&mut self, host: &mut Host<'_>, me: BrokerId) {
        let Some(conn) = self.conn else { return };
        (self.state, self.read_at) = (State::Handshake, host.now());
        let it = SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Java, slave: me, set_digest: 0 };
        host.send(conn, Packet::SlaveHandshake(Box::new(it)));
    }

    pub fn on_packet(&mut self, host: &mut Host<'_>, packet: Packet) {
        self.read_at = host.now();
        match (self.state, packet) {
            (State::Handshake, Packet::MasterHandshake(it)) => self.on_handshake(host, &it),
            (State::Transfer, Packet::Transfer(it, body)) => {
                self.on_transfer(host, &it);
                if !body.is_empty() && self.conn.is_some() {
                    self.on_body(host, &body);
                }
            }
            (State::Transfer, Packet::Body(bytes)) => self.on_body(host, &bytes),
            _ => self.drop_link(host),
        }
    }

    fn on_handshake(&mut self, host: &mut Host<'_>, handshake: &MasterHandshake) {
        let (end, set) = (host.disk.end(), host.set);
        host.ctx.truth(set).java_compares(&host.disk.epochs, &host.disk.records);
        self.reported = 0;
        if host.disk.epochs.last().is_some() {
            let point = epochs::consistent_point(&host.disk.epochs, end, &handshake.entries, handshake.max_offset);
            // Without a common point the slave tries again for ever.
            let Some(point) = point else { return self.drop_link(host) };
            if point < end {
                host.say(format_args!("cuts its log from {end} to {point}"));
                if host.disk.truncate(point, self.received_epoch.max(Epoch(0))).is_err() {
                    return self.drop_link(host);
                }
                host.ctx.truth(set).java_cuts(host.index, point);
            }
            host.disk.epochs = epochs::without_starts_from(&host.disk.epochs, point);
            self.reported = point;
        }
        (self.state, self.written_at) = (State::Transfer, host.now());
        if let Some(master) = host.ctx.at(&self.master.address) {
            let master = master.0 - host.ctx.profile.controllers;
            host.ctx.truth(set).compared(host.index, master, None);
        }
        self.report(host);
    }

    fn on_transfer(&mut self, host: &mut Host<'_>, header: &TransferHeader) {
        let end = host.disk.end();
        let begins = end == 0 && header.offset % LOG_FILE as Offset == 0;
        if header.body_size > 0 && end != header.offset && (!begins || host.disk.start_at(header.offset).is_err()) {
            return self.drop_link(host);
        }
        if header.epoch != self.received_epoch {
            self.received_epoch = header.epoch;
            let entry = EpochEntry { epoch: header.epoch, start: header.epoch_start };
            host.disk.epochs = epochs::append(&host.disk.epochs, entry);
        }
        self.body_left = header.body_size;
        host.disk.set_confirm(header.confirm_offset.min(end));
    }

    fn on_body(&mut self, host: &mut Host<'_>, bytes: &[u8]) {
        if self.body_left < bytes.len() || host.disk.copy(host.disk.end(), bytes).is_err() {
            return self.drop_link(host);
        }
        self.body_left -= bytes.len();
        if self.body_left == 0 {
            self.report(host);
        }
    }

    /// Acknowledges the end of the log if the log has grown.
    fn report(&mut self, host: &mut Host<'_>) {
        if host.disk.end() > self.reported {
            self.acknowledge(host, host.disk.end());
        }
    }

    fn acknowledge(&mut self, host: &mut Host<'_>, offset: Offset) {
        let Some(conn) = self.conn else { return };
        (self.reported, self.written_at) = (offset, host.now());
        host.send(conn, Packet::Ack(offset));
    }
}
