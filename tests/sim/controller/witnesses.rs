//! Asks the other controllers and the slaves about a suspected master, as `controller/src/monitor/indirect_check.rs`
//! does. The slaves answer with their real service.

use super::Controller;
use crate::ctx::{SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming, Port};
use crate::packet::{Packet, Request, SetId};
use controller::liveness::{Input, Inquiry, Testimony};
use proto::BrokerId;
use std::collections::BTreeMap;

/// An inquiry that is under way.
pub(super) struct Hearing {
    inquiry: Inquiry,
    pub(super) testimony: Testimony,
    /// The slaves that have not answered.
    awaited: BTreeMap<ConnId, BrokerId>,
}

impl Controller {
    pub(super) fn ask_witnesses(&mut self, ctx: &mut SimContext, inquiry: Inquiry) {
        let (Some(set), Some(it)) = (SetId::named(&inquiry.broker_set), &mut self.process) else { return };
        let call = it.next;
        it.next += 1;
        for other in (0..ctx.profile.controllers).filter(|it| *it != self.index) {
            let request = Request::IndirectCheck { id: inquiry.master };
            ctx.datagram(self.node, ctx.controller(other), Packet::Call { id: call, set, request });
        }
        let connect = |it: &(BrokerId, String)| Some((ctx.connect(self.node, ctx.at(&it.1)?, Port::Main), it.0));
        let awaited = inquiry.slaves.iter().filter_map(connect).collect();
        ctx.timer(self.node, inquiry.timeout() * 1_000, Timer::Hearing(call));
        it.hearings.insert(call, Hearing { inquiry, testimony: Testimony::default(), awaited });
    }

    /// Returns whether the connection is one to a witness.
    pub(super) fn on_witness(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) -> bool {
        let mut hearings = self.process.iter_mut().flat_map(|it| &mut it.hearings);
        let Some((&call, it)) = hearings.find(|it| it.1.awaited.contains_key(&conn)) else { return false };
        let hears = match incoming {
            Incoming::Connected => {
                ctx.send(conn, self.node, Packet::Remoting(Box::new(controller::question_to_slave(&it.inquiry))));
                return true;
            }
            Incoming::Data(Packet::Remoting(answer)) => controller::slave_hears(answer),
            _ => None,
        };
        ctx.close(conn, self.node);
        it.testimony.slaves.extend(it.awaited.remove(&conn).zip(hears));
        if it.awaited.is_empty() {
            self.end_hearing(ctx, call);
        }
        true
    }

    pub(super) fn end_hearing(&mut self, ctx: &mut SimContext, call: u64) {
        let hearing = self.process.as_mut().and_then(|it| it.hearings.remove(&call));
        let Some(Hearing { inquiry, mut testimony, awaited }) = hearing else { return };
        awaited.keys().for_each(|it| ctx.close(*it, self.node));
        ctx.say(self.node, format_args!("suspects the master of set {}: {testimony:?}", inquiry.broker_set));
        if let Some(set) = SetId::named(&inquiry.broker_set) {
            ctx.truth(set).testified(self.index, &inquiry, &testimony);
        }
        match ctx.mutant {
            Some(Mutant::IgnoresSlavesThatHear) => testimony.slaves.values_mut().for_each(|it| *it = false),
            Some(Mutant::IgnoresControllersThatHear) => testimony.controllers.clear(),
            Some(Mutant::TakesNoAnswerForSilence) => testimony.slaves.extend(awaited.values().map(|it| (*it, false))),
            _ => {}
        }
        self.step(ctx, Input::Testified(inquiry, testimony));
    }
}
