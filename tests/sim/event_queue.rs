//! The events of a run in the order of their times. The queue is a radix heap, which suits a clock that never goes
//! back.
//!
//! An event waits in the bucket of the highest bit in which its time differs from the time reached. Only the lowest
//! bucket in use is ever sorted, into lower buckets. See Ahuja, Mehlhorn, Orlin and Tarjan, "Faster algorithms for the
//! shortest path problem" (1990).

use crate::ctx::Event;
use std::collections::VecDeque;

/// Times are microseconds of true time. Events of the same time leave the queue in the order in which they were put.
pub struct EventQueue {
    /// The time of the event that was taken last.
    reached: u64,
    /// Indexes of the events that are due at `reached`.
    due: VecDeque<u32>,
    /// Time and index of each later event, by the highest bit in which its time differs from `reached`.
    later: [Vec<(u64, u32)>; 64],
    /// One bit for each bucket of `later` that is in use.
    used: u64,
    events: Vec<Option<Event>>,
    free: Vec<u32>,
}

impl Default for EventQueue {
    fn default() -> EventQueue {
        let later = std::array::from_fn(|_| Vec::new());
        EventQueue { reached: 0, due: VecDeque::new(), later, used: 0, events: Vec::new(), free: Vec::new() }
    }
}

impl EventQueue {
    /// Adds an event. If its time has already passed, it happens now.
    pub fn put(&mut self, at: u64, event: Event) {
        let index = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() as u32 - 1
        });
        self.events[index as usize] = Some(event);
        self.sort_in(at.max(self.reached), index);
    }

    pub fn take(&mut self) -> Option<(u64, Event)> {
        if self.due.is_empty() {
            self.advance()?;
        }
        let index = self.due.pop_front()?;
        self.free.push(index);
        self.events[index as usize].take().map(|event| (self.reached, event))
    }

    fn sort_in(&mut self, at: u64, index: u32) {
        match (at ^ self.reached).checked_ilog2() {
            None => self.due.push_back(index),
            Some(bit) => {
                self.used |= 1 << bit;
                self.later[bit as usize].push((at, index));
            }
        }
    }

    /// Goes on to the next time at which an event is due. Events of the same time are in the same bucket and keep their
    /// order.
    fn advance(&mut self) -> Option<()> {
        let bit = (self.used != 0).then(|| self.used.trailing_zeros() as usize)?;
        self.used &= !(1 << bit);
        let mut bucket = std::mem::take(&mut self.later[bit]);
        self.reached = bucket.iter().map(|it| it.0).min()?;
        bucket.drain(..).for_each(|(at, index)| self.sort_in(at, index));
        self.later[bit] = bucket;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctx::{NodeId, Timer};
    use crate::rng::Rng;

    fn number(event: &Event) -> u64 {
        match event {
            Event::Timer { timer: Timer::Handle(it), .. } => *it,
            _ => unreachable!("only these were put"),
        }
    }

    /// Compares the queue with a sorted list.
    #[test]
    fn events_are_taken_by_time_and_then_by_the_order_they_were_put_in() {
        let (mut rng, mut event_queue, mut expected) = (Rng::new(1), EventQueue::default(), Vec::new());
        let mut now = 0;
        for it in 0..20_000 {
            for _ in 0..rng.below(3) {
                let farthest = rng.pick(&[1, 5, 3_000, 40_000_000]);
                let at = now + rng.below(farthest);
                event_queue.put(at, Event::Timer { node: NodeId(0), life: 0, timer: Timer::Handle(it) });
                let index = expected.partition_point(|(before, _)| *before <= at);
                expected.insert(index, (at, it));
            }
            let taken = event_queue.take().map(|(at, event)| (at, number(&event)));
            assert_eq!(taken, (!expected.is_empty()).then(|| expected.remove(0)));
            now = taken.map_or(now, |it| it.0);
        }
    }
}
