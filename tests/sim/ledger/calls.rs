//! Carries the remoting requests of the ledger's clients to the master, directly or through a proxy.

use crate::ctx::{NodeId, SimContext};
use crate::net::{ConnId, Incoming, Port};
use crate::packet::{Packet, SetId};
use crate::sdk::proxy::Proxy;
use proto::code::response;
use proto::remoting::Frame;
use std::collections::BTreeMap;

const TIMEOUT_US: u64 = 3_000_000;
/// Clients without a proxy ask for the route so often. Until then they stay with a replica that was the master.
const ROUTE_US: u64 = 4_000_000;
const ANSWER_LAG_MS: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Direct,
    Proxied,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(i32);

/// `None` if no answer has come.
pub type Outcome = Option<Frame>;

pub fn is_success(outcome: &Outcome) -> bool {
    outcome.as_ref().is_some_and(|answer| answer.code == response::SUCCESS)
}

pub struct Calls {
    host: NodeId,
    proxy: Proxy,
    /// The master by the last route, and when that was asked for.
    route: Option<(NodeId, u64)>,
    direct: Option<ConnId>,
    /// The direct calls, with their deadlines.
    open: BTreeMap<CallId, u64>,
    ended: BTreeMap<CallId, Outcome>,
    last: i32,
}

impl Calls {
    pub fn new(ctx: &SimContext, host: NodeId) -> Calls {
        let (proxy, open, ended) = (Proxy::new(ctx, host, SetId(0), ANSWER_LAG_MS), BTreeMap::new(), BTreeMap::new());
        Calls { host, proxy, route: None, direct: None, open, ended, last: 0 }
    }

    pub fn call(&mut self, ctx: &mut SimContext, route: Route, request: Frame) -> CallId {
        self.last += 1;
        let id = CallId(self.last);
        match (route, self.route) {
            (Route::Proxied, _) => self.proxy.pass_on(ctx, self.last as u64, request),
            (Route::Direct, None) => drop(self.ended.insert(id, None)),
            (Route::Direct, Some((master, _))) => {
                let conn = *self.direct.get_or_insert_with(|| ctx.connect(self.host, master, Port::Main));
                ctx.send(conn, self.host, Packet::Remoting(Box::new(Frame { opaque: self.last, ..request })));
                self.open.insert(id, ctx.now + TIMEOUT_US);
            }
        }
        id
    }

    /// `None` while the call is open.
    pub fn outcome(&mut self, call: CallId) -> Option<Outcome> {
        self.ended.remove(&call)
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) {
        if self.proxy.on_incoming(ctx, conn, incoming) || self.direct != Some(conn) {
            return;
        }
        match incoming {
            Incoming::Data(Packet::Remoting(answer)) if answer.is_response() => {
                let id = CallId(answer.opaque);
                self.ended.extend(self.open.remove(&id).map(|_| (id, Some(Frame::clone(answer)))));
            }
            Incoming::Failed | Incoming::Closed => self.hang_up(ctx),
            _ => {}
        }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext, master: Option<NodeId>) {
        self.proxy.on_tick(ctx);
        self.ended.extend(self.proxy.answers.drain(..).map(|it| (CallId(it.request_id as i32), it.frame)));
        if self.open.values().any(|deadline| ctx.now >= *deadline) {
            self.hang_up(ctx);
        }
        if let Some(master) = master.filter(|_| self.route.is_none_or(|(_, asked)| ctx.now >= asked + ROUTE_US)) {
            if self.route.is_some_and(|(known, _)| known != master) {
                self.hang_up(ctx);
            }
            self.route = Some((master, ctx.now));
        }
    }

    fn hang_up(&mut self, ctx: &mut SimContext) {
        self.direct.take().into_iter().for_each(|conn| ctx.close(conn, self.host));
        self.ended.extend(std::mem::take(&mut self.open).into_keys().map(|id| (id, None)));
    }
}
