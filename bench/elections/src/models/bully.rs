//! The Bully algorithm (Garcia-Molina, "Elections in a Distributed Computing System", 1982), in the textbooks' form
//! with three messages: the highest node that answers leads.
//!
//! It assumes that the network never fails and that no node pauses, and leaves data to the application. Here the
//! coordinator acknowledges alone, and its log replaces the others'. The paper's halt and reorganization are left out.

use crate::model::*;

/// Longer than a round trip.
const ANSWER_TIMEOUT: Tick = 3;

#[derive(Clone, Debug)]
pub enum Message {
    Election,
    Answer,
    Coordinator,
    Heartbeat(Entries<Value>),
}

#[derive(Default, PartialEq)]
enum State {
    #[default]
    Electing,
    AwaitingCoordinator,
    Following,
    Coordinating,
}

#[derive(Default)]
pub struct Bully {
    log: Vec<Value>,
    state: State,
    deadline: Tick,
}

impl Model for Bully {
    type Variant = ();
    type Message = Message;

    fn new(_: Id, (): ()) -> Bully {
        Bully::default()
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        (self.state, self.deadline) = (State::Electing, cx.now + ANSWER_TIMEOUT);
        (cx.me + 1..NODES).for_each(|higher| cx.send(higher, Message::Election));
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        match self.state {
            State::Coordinating if cx.heartbeat_is_due() => cx.broadcast(Message::Heartbeat(Entries(self.data()))),
            State::Electing if cx.now >= self.deadline => {
                self.state = State::Coordinating;
                (0..cx.me).for_each(|lower| cx.send(lower, Message::Coordinator));
            }
            State::AwaitingCoordinator | State::Following if cx.now >= self.deadline => self.start(cx),
            _ => {}
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        match message {
            Message::Election => {
                cx.send(from, Message::Answer);
                match self.state {
                    State::Following => self.start(cx),
                    State::Coordinating => cx.send(from, Message::Coordinator),
                    _ => {}
                }
            }
            Message::Answer if self.state == State::Electing => {
                (self.state, self.deadline) = (State::AwaitingCoordinator, cx.now + TIMEOUT);
            }
            Message::Coordinator => (self.state, self.deadline) = (State::Following, cx.now + TIMEOUT),
            Message::Heartbeat(log) if from > cx.me => {
                (self.state, self.deadline, self.log) = (State::Following, cx.now + TIMEOUT, log.0);
            }
            _ => {}
        }
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        self.log.push(value);
        cx.acknowledged.push(value);
    }

    fn leads(&self) -> Option<usize> {
        (self.state == State::Coordinating).then_some(0)
    }

    fn data(&self) -> Vec<Value> {
        self.log.clone()
    }

    fn elects(message: &Message) -> bool {
        !matches!(message, Message::Heartbeat(_))
    }
}
