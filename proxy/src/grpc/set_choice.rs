//! Chooses the broker set through which a gRPC connection reaches all sets. Pure.

use forwarding::masters::{Availabilities, Availability};
use std::cmp::Reverse;

/// An election is over long before so many links in a row have failed, with pauses between them.
const MOST_FAILURES: u32 = 50;

pub struct SetChoice {
    /// Connections begin with the sets in turn.
    turn: u64,
    /// The set of the last link that was open.
    linked: Option<String>,
    /// How many links have failed since.
    failures: u32,
    /// The other sets to which a link has failed since, the latest last. RocketMQ's brokers serve no gRPC, for example.
    failed: Vec<String>,
}

impl SetChoice {
    pub fn new(turn: u64) -> SetChoice {
        SetChoice { turn, linked: None, failures: 0, failed: Vec::new() }
    }

    /// Tells how an attempt to open a link has ended.
    pub fn note(&mut self, set: &str, is_open: bool) {
        if is_open {
            *self = SetChoice { linked: Some(set.to_owned()), ..SetChoice::new(self.turn) };
            return;
        }
        self.failures = self.failures.saturating_add(1);
        self.linked.take_if(|_| self.failures > MOST_FAILURES);
        if self.linked.as_deref() != Some(set) {
            self.failed.retain(|other| other != set);
            self.failed.push(set.to_owned());
        }
    }

    /// A connection stays with its set through an election, because only that set's next master can tell what has
    /// become of its sends.
    pub fn among<'a>(&self, all: &'a Availabilities) -> Option<&'a str> {
        let rank = |(name, set): &(&String, &Availability)| {
            let is_linked = self.linked.as_ref() == Some(name);
            let is_kept = is_linked && set.expects_master();
            let failure = self.failed.iter().position(|other| other == *name);
            (is_kept, set.target().is_some(), Reverse(failure), matches!(set, Availability::Master(_)), is_linked)
        };
        let in_turn = all.iter().cycle().skip(self.turn as usize % all.len().max(1)).take(all.len());
        in_turn.max_by_key(rank).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forwarding::masters::{Access, Target};

    fn with_masters(names: [&str; 2]) -> Availabilities {
        let target = |set: &str| Target { set: set.into(), address: format!("{set}:1"), access: Access::Foreign };
        names.map(|name| (name.to_owned(), Availability::Master(target(name)))).into()
    }

    #[test]
    fn sets_that_cannot_be_linked_are_tried_in_turn() {
        let all = with_masters(["a", "b"]);
        let mut choice = SetChoice::new(0);
        let tried = [(); 3].map(|()| {
            let set = choice.among(&all).unwrap();
            choice.note(set, false);
            set
        });
        assert_eq!(tried, ["b", "a", "b"]);
    }

    #[test]
    fn a_set_that_takes_no_link_any_more_is_left_in_the_end() {
        let mut choice = SetChoice::new(0);
        choice.note("a", true);
        (0..=MOST_FAILURES).for_each(|_| choice.note("a", false));
        assert_eq!(choice.among(&with_masters(["a", "b"])), Some("b"));
    }

    #[test]
    fn a_connection_stays_with_its_set_through_an_election_and_leaves_one_that_is_down() {
        let mut all = with_masters(["a", "b"]);
        let mut choice = SetChoice::new(0);
        choice.note("a", true);
        choice.note("a", false);
        assert_eq!(choice.among(&all), Some("a"));
        all.insert("a".into(), Availability::Electing);
        assert_eq!(choice.among(&all), Some("a"));
        all.insert("a".into(), Availability::Down);
        assert_eq!(choice.among(&all), Some("b"));
    }
}
