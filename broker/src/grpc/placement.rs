//! Chooses the broker set and the queue of a message. Pure.

use crate::peers::topology::{AwaySets, BrokerSet};
use catalog::declaration::Declaration;
use catalog::declaration::layout::{self, Layout};
use std::collections::BTreeMap;

/// Lets the master choose.
const ANY_QUEUE: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place<'a> {
    pub set: &'a str,
    pub queue_id: i32,
}

/// The one place of a message group or a lite topic. `None` if no set has a queue to write to.
pub fn of_group<'a>(sets: &'a [BrokerSet], key: &str) -> Option<Place<'a>> {
    let (set, queue_id) = layout::place(sets.iter().map(|set| (&*set.name, set.write_queues)), key)?;
    Some(Place { set, queue_id })
}

/// [`of_group`] while sets with fixed roles are down. Their message groups wait for them, and so do all others if it is
/// not known which those are. The error is such a set.
pub fn beside_away_sets<'a>(
    sets: &'a [BrokerSet],
    away: &'a AwaySets,
    key: &str,
) -> Result<Option<Place<'a>>, &'a str> {
    if away.is_empty() {
        return Ok(of_group(sets, key));
    }
    let mut queues: BTreeMap<&str, i32> = sets.iter().map(|set| (&*set.name, set.write_queues)).collect();
    for (set, known) in away {
        queues.insert(set, known.ok_or(&**set)?);
    }
    match layout::place(queues.iter().map(|(set, queues)| (*set, *queues)), key) {
        Some((set, _)) if away.contains_key(set) => Err(set),
        place => Ok(place.map(|(set, queue_id)| Place { set, queue_id })),
    }
}

/// The layout that places a message group. `None` unless the topic is FIFO, and all its sets follow the declaration.
pub fn layout_of<'a>(declaration: &'a Declaration, sets: &[BrokerSet], topic: &str, key: &str) -> Option<&'a Layout> {
    let topic = declaration.topic(topic).filter(|_| sets.iter().all(|set| declaration.has_joined(&set.name)))?;
    declaration.layout_for(topic, key)
}

/// The places to try for another message, one after another. The first is in `chosen`, or else in the set that the
/// message's id leads to. So a producer's messages spread over all sets, and a repeated one finds its first copy. Sets
/// that are `in_trouble` come last.
pub fn in_turn<'a>(
    sets: &'a [BrokerSet],
    message_id: &str,
    chosen: Option<&str>,
    in_trouble: impl Fn(&BrokerSet) -> bool,
) -> Vec<Place<'a>> {
    let first = chosen.or_else(|| of_group(sets, message_id).map(|place| place.set));
    let (before, from_first) = sets.split_at(sets.iter().position(|set| Some(&*set.name) == first).unwrap_or(0));
    let mut writable: Vec<_> = from_first.iter().chain(before).filter(|set| set.write_queues > 0).collect();
    writable.sort_by_cached_key(|set| in_trouble(set));
    writable.into_iter().map(|set| Place { set: &set.name, queue_id: ANY_QUEUE }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sets(write_queues: [i32; 3]) -> Vec<BrokerSet> {
        let set =
            |(name, write_queues): (&str, i32)| BrokerSet { name: name.into(), write_queues, ..Default::default() };
        ["a", "b", "c"].into_iter().zip(write_queues).map(set).collect()
    }

    fn names(places: Vec<Place<'_>>) -> String {
        places.iter().map(|place| place.set).collect()
    }

    #[test]
    fn messages_spread_over_the_sets_by_their_queues() {
        let sets = sets([4, 0, 12]);
        let first = |number: i32| in_turn(&sets, &format!("{number:032X}"), None, |_| false)[0].set;
        let in_a = (0..1_000).filter(|number| first(*number) == "a").count();
        assert!((200..300).contains(&in_a), "{in_a}");
        assert!((0..1_000).all(|number| first(number) != "b"));
    }

    #[test]
    fn the_chosen_set_comes_first_unless_it_is_in_trouble() {
        let sets = sets([4, 4, 4]);
        assert_eq!(names(in_turn(&sets, "id", Some("b"), |_| false)), "bca");
        assert_eq!(names(in_turn(&sets, "id", Some("b"), |set| set.name == "b")), "cab");
    }

    #[test]
    fn a_group_has_no_place_without_a_queue() {
        assert_eq!(of_group(&sets([4, 4, 4]), "\0"), Some(Place { set: "a", queue_id: 0 }));
        assert_eq!(of_group(&sets([0, 0, 0]), "order"), None);
    }
}
