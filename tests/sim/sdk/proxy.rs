//! A proxy for remoting. Its decisions are the real ones of `forwarding`, and this file is their driver.

use crate::ctx::{NodeId, SimContext};
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming, Port};
use crate::packet::{Packet, SetId};
use forwarding::driver::Attempt;
use forwarding::masters::{self, Availability, Report, SetView, Target};
use forwarding::relay::{AttemptOutcome, Input, Order, Output, Relay, RequestId};
use forwarding::remoting::{self, Relayed};
use forwarding::treatment::Treatment;
use proto::Millis;
use proto::forward::LONGEST_ROLE_WATCH;
use proto::remoting::Frame;
use std::collections::{BTreeMap, VecDeque};

const HOLD_MS: Millis = 2_500;
const WATCH_TIMEOUT_MS: Millis = LONGEST_ROLE_WATCH.as_millis() as Millis + 2_000;
const RETRY_MS: Millis = 20;
/// In so many of a million ticks the link breaks.
const BREAKS: u64 = 100;
const HELLO: i32 = -1;

/// What the proxy gives its client.
pub struct Answer {
    pub request_id: RequestId,
    /// How often the request was sent.
    pub attempts: u32,
    /// `None` if the proxy has refused it.
    pub frame: Option<Frame>,
}

pub struct Proxy {
    host: NodeId,
    set: SetId,
    view: SetView,
    /// By the replica's address.
    watches: BTreeMap<String, Watch>,
    relay: Relay,
    link: Option<Link>,
    connects_at: Millis,
    open: BTreeMap<RequestId, Relayed>,
    /// Answers are so long on their way, so that a master's failure catches some requests that it has carried out.
    answer_lag_ms: Millis,
    pub answers: Vec<Answer>,
}

#[derive(Default)]
struct Watch {
    conn: Option<ConnId>,
    /// When the question times out, or the next one is due.
    due: Millis,
}

struct Link {
    conn: ConnId,
    target: Target,
    /// By opaque.
    attempts: Vec<(RequestId, u32)>,
    /// Each with the time at which the proxy has it.
    answers: VecDeque<(Millis, Frame)>,
}

fn now(ctx: &SimContext) -> Millis {
    ctx.now / 1_000
}

impl Proxy {
    pub fn new(ctx: &SimContext, host: NodeId, set: SetId, answer_lag_ms: Millis) -> Proxy {
        let addresses = ctx.profile.brokers_of(set).map(|broker| ctx.address(ctx.broker(broker)));
        let watches: BTreeMap<_, _> = addresses.map(|address| (address, Watch::default())).collect();
        let mut view = SetView::new(set.name(), HOLD_MS);
        view.reports = watches.keys().map(|address| (address.clone(), Report::Unreachable)).collect();
        Proxy {
            host,
            set,
            view,
            watches,
            relay: Relay::new(HOLD_MS),
            link: None,
            connects_at: 0,
            open: BTreeMap::new(),
            answer_lag_ms,
            answers: Vec::new(),
        }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext) {
        let due = self.watches.iter().filter(|(_, watch)| now(ctx) >= watch.due);
        for address in due.map(|(address, _)| address.clone()).collect::<Vec<_>>() {
            match self.watches[&address].conn {
                Some(_) => self.on_report(ctx, &address, Report::Unreachable),
                None => self.ask_for_role(ctx, &address),
            }
        }
        self.follow_master(ctx);
        while let Some((_, answer)) =
            self.link.as_mut().and_then(|link| link.answers.pop_front_if(|(at, _)| *at <= now(ctx)))
        {
            self.on_answer(ctx, answer);
        }
        self.step(ctx, Input::Tick);
        if ctx.now < ctx.profile.faults_until && ctx.rng.below(1_000_000) < BREAKS {
            self.unlink(ctx);
        }
    }

    /// Returns whether the connection is this proxy's.
    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) -> bool {
        let watched = self.watches.iter().find(|(_, watch)| watch.conn == Some(conn));
        let watched = watched.map(|(address, _)| address.clone());
        let link = self.link.as_mut().filter(|link| link.conn == conn);
        match (watched, link, incoming) {
            (None, None, _) => return false,
            (Some(address), _, Incoming::Data(Packet::Remoting(answer))) => {
                self.on_report(ctx, &address, Report::of_answer(self.set.name(), answer));
            }
            (Some(address), _, Incoming::Failed | Incoming::Closed) => {
                self.on_report(ctx, &address, Report::Unreachable)
            }
            (_, Some(link), Incoming::Data(Packet::Remoting(answer))) if answer.opaque == HELLO => {
                let target = link.target.clone();
                self.step(ctx, Input::Connected(target));
            }
            (_, Some(link), Incoming::Data(Packet::Remoting(answer))) => {
                link.answers.push_back((now(ctx) + self.answer_lag_ms, Frame::clone(answer)));
            }
            (_, Some(_), Incoming::Failed | Incoming::Closed) => self.unlink(ctx),
            _ => {}
        }
        true
    }

    fn ask_for_role(&mut self, ctx: &mut SimContext, address: &str) {
        let watch = self.watches.get_mut(address).expect("a replica");
        let conn =
            *watch.conn.get_or_insert_with(|| ctx.connect(self.host, ctx.at(address).expect("a broker"), Port::Main));
        watch.due = now(ctx) + WATCH_TIMEOUT_MS;
        ctx.send(conn, self.host, Packet::Remoting(Box::new(masters::question(self.view.reports[address]))));
    }

    fn on_report(&mut self, ctx: &mut SimContext, address: &str, report: Report) {
        self.view.reports.insert(address.to_owned(), report);
        if report == Report::Unreachable {
            let ended = self.watches.insert(address.to_owned(), Watch { conn: None, due: now(ctx) + RETRY_MS });
            ended.and_then(|watch| watch.conn).into_iter().for_each(|conn| ctx.close(conn, self.host));
        } else {
            self.ask_for_role(ctx, address);
        }
        self.follow_master(ctx);
    }

    fn follow_master(&mut self, ctx: &mut SimContext) {
        let availability = self.view.availability(now(ctx));
        let Some(target) = availability.target() else {
            if self.link.is_none() {
                self.step(ctx, if availability == Availability::Down { Input::SetIsDown } else { Input::Disconnected });
            }
            return;
        };
        if self.link.as_ref().map_or(now(ctx) < self.connects_at, |link| link.target == *target) {
            return;
        }
        self.unlink(ctx);
        ctx.say(self.host, format_args!("the proxy links to {target:?}"));
        let conn = ctx.connect(self.host, ctx.at(&target.address).expect("a broker"), Port::Main);
        let hello = Frame { opaque: HELLO, ..remoting::hello(target).expect("Baton's broker") };
        ctx.send(conn, self.host, Packet::Remoting(Box::new(hello)));
        self.link = Some(Link { conn, target: target.clone(), attempts: Vec::new(), answers: VecDeque::new() });
    }

    fn unlink(&mut self, ctx: &mut SimContext) {
        self.step(ctx, Input::Disconnected);
        self.link.take().into_iter().for_each(|link| ctx.close(link.conn, self.host));
        self.connects_at = now(ctx) + RETRY_MS;
    }

    pub fn pass_on(&mut self, ctx: &mut SimContext, request_id: RequestId, request: Frame) {
        let treatment = Treatment::of(&request);
        self.open.insert(request_id, request.into());
        self.step(ctx, Input::Arrived { request_id, treatment, order: Order::OfConnection(0), age: 0 });
    }

    fn on_answer(&mut self, ctx: &mut SimContext, answer: Frame) {
        let (request_id, attempt) = self.link.as_ref().expect("a link").attempts[answer.opaque as usize];
        let outcome = match remoting::outcome(answer) {
            Attempt::Answered(answer) => {
                self.answers.push(Answer { request_id, attempts: attempt, frame: Some(answer) });
                AttemptOutcome::Answered
            }
            Attempt::Refused | Attempt::SentAway => AttemptOutcome::Refused,
            Attempt::Lost => AttemptOutcome::Lost,
        };
        self.step(ctx, Input::Ended { request_id, attempt, outcome });
    }

    fn step(&mut self, ctx: &mut SimContext, input: Input) {
        let mut outputs = Vec::new();
        self.relay.step(now(ctx), input, &mut outputs);
        for output in outputs {
            match output {
                Output::Send { request_id, attempt, repeat_age } => {
                    let link = self.link.as_mut().expect("a relay sends only while it has a link");
                    let repeat_age = repeat_age.filter(|_| !ctx.is(Mutant::ProxyMarksNoRepeat));
                    let request = self.open[&request_id].attempt(repeat_age);
                    let request = Frame { opaque: link.attempts.len() as i32, ..request };
                    link.attempts.push((request_id, attempt));
                    ctx.send(link.conn, self.host, Packet::Remoting(Box::new(request)));
                }
                Output::Answer(request_id) => drop(self.open.remove(&request_id)),
                Output::Refuse(request_id, why) => {
                    ctx.say(self.host, format_args!("the proxy refuses request {request_id}: {why}"));
                    self.answers.push(Answer { request_id, attempts: 0, frame: None });
                    self.open.remove(&request_id);
                }
            }
        }
    }
}
