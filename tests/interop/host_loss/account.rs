//! What became of each message of a flow, and the figures that follow for a span of time.

use super::flow::Order;
use baton_tests::application::Stored;
use std::ops::Range;
use std::time::{Duration, Instant};

#[derive(Clone)]
pub struct Sent {
    pub begun: Instant,
    pub acknowledged: Option<Instant>,
    pub failure: Option<String>,
    /// When the consumer got it for the first time.
    pub arrived: Option<Instant>,
    /// How often the master's log has it.
    copies: u64,
    is_out_of_order: bool,
}

impl Sent {
    pub fn at(begun: Instant) -> Sent {
        Sent { begun, acknowledged: None, failure: None, arrived: None, copies: 0, is_out_of_order: false }
    }
}

pub struct Account {
    pub name: &'static str,
    messages: Vec<Sent>,
}

/// The times of one loss.
#[derive(Clone)]
pub struct Run {
    /// From the loss until all clients work again, or are given up. Gaps are measured here.
    pub outage: Range<Instant>,
    /// With the preparation and the host's return. Harm is counted here.
    pub whole: Range<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Harm {
    /// Sends that were not acknowledged.
    pub failed: u64,
    /// Acknowledged messages that the master's log lacks.
    pub lost: u64,
    /// Acknowledged messages that had not arrived when the flow ended.
    pub not_received: u64,
    pub stored_twice: u64,
    pub out_of_order: u64,
}

impl Harm {
    pub fn sum(self) -> u64 {
        self.failed + self.lost + self.not_received + self.stored_twice + self.out_of_order
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// The longest time without an acknowledgement.
    pub send_gap: Duration,
    /// The longest time in which no new message arrived.
    pub delivery_gap: Duration,
    /// The longest time from a send to its arrival. It shows a single queue or message that stands still.
    pub slowest: Duration,
    pub harm: Harm,
}

impl Account {
    pub fn new(name: &'static str, order: Order, mut messages: Vec<Sent>, stored: &Stored) -> Account {
        for queue in &stored.queues {
            let mut first_copies = Vec::new();
            for (_, number) in queue {
                // A last send may have begun after the flow's account was taken.
                let Some(message) = messages.get_mut(*number as usize) else { continue };
                message.copies += 1;
                first_copies.extend((message.copies == 1).then_some(*number as usize));
            }
            if order != Order::None {
                mark_overtaken(&mut messages, first_copies);
            }
        }
        if order == Order::Total {
            let mut arrivals: Vec<_> = (0..messages.len()).filter(|at| messages[*at].arrived.is_some()).collect();
            arrivals.sort_by_key(|number| messages[*number].arrived);
            mark_overtaken(&mut messages, arrivals);
        }
        Account { name, messages }
    }

    pub fn figures(&self, run: &Run) -> Figures {
        let count = |harmed: fn(&Sent) -> bool| self.during(run).filter(|sent| harmed(sent)).count() as u64;
        let harm = Harm {
            failed: count(|sent| sent.acknowledged.is_none()),
            lost: count(|sent| sent.acknowledged.is_some() && sent.copies == 0),
            not_received: count(|sent| sent.acknowledged.is_some() && sent.arrived.is_none()),
            stored_twice: count(|sent| sent.copies > 1),
            out_of_order: count(|sent| sent.is_out_of_order),
        };
        Figures {
            send_gap: longest_gap(self.messages.iter().filter_map(|sent| sent.acknowledged), &run.outage),
            delivery_gap: longest_gap(self.messages.iter().filter_map(|sent| sent.arrived), &run.outage),
            slowest: self.during(run).filter_map(|sent| Some(sent.arrived? - sent.begun)).max().unwrap_or_default(),
            harm,
        }
    }

    pub fn first_failure(&self, run: &Run) -> Option<&str> {
        self.during(run).find_map(|sent| sent.failure.as_deref())
    }

    fn during(&self, run: &Run) -> impl Iterator<Item = &Sent> {
        let whole = run.whole.clone();
        self.messages.iter().filter(move |sent| whole.contains(&sent.begun))
    }
}

/// Marks the acknowledged messages that come after a later one. A send that has failed may be stored at any time.
fn mark_overtaken(messages: &mut [Sent], numbers: Vec<usize>) {
    let mut highest = 0;
    for number in numbers {
        if messages[number].acknowledged.is_some() {
            messages[number].is_out_of_order |= number < highest;
            highest = highest.max(number);
        }
    }
}

/// A gap that has begun before `span` counts whole, and one that outlasts it counts until its end.
fn longest_gap(times: impl Iterator<Item = Instant>, span: &Range<Instant>) -> Duration {
    let mut times: Vec<_> = times.filter(|time| *time < span.end).chain([span.end]).collect();
    times.sort_unstable();
    let gaps = times.windows(2).filter(|pair| pair[1] > span.start).map(|pair| pair[1] - pair[0]);
    gaps.max().unwrap_or(span.end - span.start)
}

#[test]
fn each_kind_of_harm_is_counted_and_gaps_end_with_the_outage() {
    let start = Instant::now();
    let at = |second: u64| start + Duration::from_secs(second);
    let sent = |begun, acknowledged: Option<u64>, arrived: Option<u64>| Sent {
        acknowledged: acknowledged.map(at),
        arrived: arrived.map(at),
        ..Sent::at(at(begun))
    };
    let messages = vec![
        sent(0, Some(1), Some(1)),
        sent(1, None, None),
        sent(4, Some(6), Some(9)),
        sent(6, Some(7), Some(8)),
        sent(7, Some(8), None),
        sent(8, Some(9), Some(30)),
    ];
    let stored = Stored { queues: vec![[0, 0, 2, 3, 1, 4].map(|number| (0, number)).to_vec()], ..Stored::default() };
    let run = Run { outage: at(2)..at(20), whole: at(0)..at(40) };
    let figures = Account::new("ordered", Order::Total, messages.clone(), &stored).figures(&run);
    assert_eq!(figures.harm, Harm { failed: 1, lost: 1, not_received: 1, stored_twice: 1, out_of_order: 1 });
    assert_eq!([figures.send_gap, figures.delivery_gap, figures.slowest].map(|time| time.as_secs()), [11, 11, 22]);

    let figures = Account::new("plain", Order::OfEachQueue, messages, &stored);
    let figures = figures.figures(&Run { outage: at(2)..at(10), ..run });
    assert_eq!((figures.harm.out_of_order, figures.send_gap.as_secs(), figures.delivery_gap.as_secs()), (0, 5, 7));
}
