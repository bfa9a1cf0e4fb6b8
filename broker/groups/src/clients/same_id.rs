//! Tells apart consumers that have the same client id.
//!
//! A consumer finds its queues by its index among the sorted ids of its group. Two containers may call themselves
//! `172.17.0.1@1`. With one entry for both, each would take the same queues, and nobody would read the others. So each
//! of them gets a list in which the other one has a name that sorts directly before or after its own.

/// The names that stand for `count` consumers with this id, for the one at index `own` among them.
pub(super) fn names(id: &str, own: usize, count: usize) -> Vec<String> {
    let before = just_below(id);
    let name = |index| match index {
        _ if index == own => id.to_owned(),
        _ if index < own => format!("{before}~{index:04}"),
        _ => format!("{id}!{index:04}"),
    };
    (0..count).map(name).collect()
}

/// The same text with a smaller last character. With `~` behind it, it sorts after the other ids below this one.
fn just_below(id: &str) -> String {
    let mut chars = id.chars();
    let smaller = chars.next_back().and_then(|last| char::from_u32((last as u32).saturating_sub(1)));
    chars.chain(smaller).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The consumers' indexes among all, as each of them finds its own.
    #[test]
    fn consumers_with_the_same_id_take_different_indexes() {
        let id = "172.17.0.1@10";
        let others = ["172.17.0.1@1", "172.17.0.1@1#77", "172.17.0.1@11", "172.17.0.1@10#5", "9.9.9.9@10"];
        let index = |own: usize, count: usize| {
            let mut all: Vec<String> = names(id, own, count).into_iter().chain(others.map(str::to_owned)).collect();
            all.sort();
            all.iter().position(|it| it == id)
        };
        assert_eq!([0, 1, 2].map(|own| index(own, 3)), [Some(2), Some(3), Some(4)]);
        assert_eq!(names(id, 0, 1), [id]);
    }
}
