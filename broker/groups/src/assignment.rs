//! Assigns the queues of a topic to the clients of a group, for clients that ask the broker for theirs. Pure.
//!
//! All clients must get the same distribution, whichever broker they ask. So it depends only on the sorted lists of
//! queues and clients, and is RocketMQ's.

use proto::body::MessageQueue;
use std::collections::BTreeSet;

/// The queue id that stands for all queues of a broker.
const ANY_QUEUE: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// Each client gets queues that follow each other.
    Averagely,
    /// The clients get the queues in turn.
    ByCircle,
}

impl Strategy {
    /// `None` for a strategy that only clients know.
    pub fn named(name: &str) -> Option<Strategy> {
        match name {
            "AVG" => Some(Strategy::Averagely),
            "AVG_BY_CIRCLE" => Some(Strategy::ByCircle),
            _ => None,
        }
    }

    /// The queues of the client at this index of the sorted list of clients.
    fn allocate(self, queues: &[MessageQueue], clients: usize, client: usize) -> Vec<MessageQueue> {
        if self == Strategy::ByCircle {
            return queues.iter().skip(client).step_by(clients).cloned().collect();
        }
        let (share, more) = (queues.len() / clients, queues.len() % clients);
        let (begin, count) =
            if client < more { (client * (share + 1), share + 1) } else { (client * share + more, share) };
        queues.iter().skip(begin).take(count).cloned().collect()
    }
}

/// The queues that a client pulls. None if the group does not know the client.
pub fn to_pull(
    strategy: Strategy,
    queues: &BTreeSet<MessageQueue>,
    clients: &BTreeSet<String>,
    client: &str,
) -> Vec<MessageQueue> {
    let queues: Vec<_> = queues.iter().cloned().collect();
    let index = clients.iter().position(|id| id == client);
    index.map_or_else(Vec::new, |index| strategy.allocate(&queues, clients.len(), index))
}

/// The queues that a client pops. Beside its own share it gets those of the `shared` clients behind it. If that makes
/// all of them, every client gets all queues.
pub fn to_pop(
    strategy: Strategy,
    queues: &BTreeSet<MessageQueue>,
    clients: &BTreeSet<String>,
    client: &str,
    shared: i32,
) -> Vec<MessageQueue> {
    let shared = usize::try_from(shared).unwrap_or(0);
    if shared == 0 || shared + 1 >= clients.len() {
        let any = queues.iter().map(|queue| MessageQueue { queue_id: ANY_QUEUE, ..queue.clone() });
        return any.collect::<BTreeSet<_>>().into_iter().collect();
    }
    let Some(index) = clients.iter().position(|id| id == client) else { return Vec::new() };
    let queues: Vec<_> = queues.iter().cloned().collect();
    if clients.len() > queues.len() {
        // Each client needs a queue.
        return queues.iter().cycle().nth(index).cloned().into_iter().collect();
    }
    let sharing = (index..=index + shared).map(|index| index % clients.len());
    let all: BTreeSet<_> = sharing.flat_map(|index| strategy.allocate(&queues, clients.len(), index)).collect();
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each client the numbers of its queues. Each of two brokers has half of the queues.
    fn assigned(
        queues: i32,
        clients: usize,
        of: impl Fn(&BTreeSet<MessageQueue>, &BTreeSet<String>, &str) -> Vec<MessageQueue>,
    ) -> Vec<String> {
        let queue = |it| {
            let broker_name = if it < queues / 2 { "a" } else { "b" };
            MessageQueue { broker_name: broker_name.into(), queue_id: it, topic: "T".into() }
        };
        let queues = (0..queues).map(queue).collect();
        let clients: BTreeSet<String> = (0..clients).map(|it| format!("c{it}")).collect();
        let text = |it: Vec<MessageQueue>| it.iter().map(|it| it.queue_id.to_string()).collect::<Vec<_>>().join(" ");
        clients.iter().map(|client| text(of(&queues, &clients, client))).collect()
    }

    #[test]
    fn queues_are_pulled_as_rocketmqs_clients_share_them() {
        let pulled =
            |strategy, queues, clients| assigned(queues, clients, |q, c, client| to_pull(strategy, q, c, client));
        assert_eq!(pulled(Strategy::Averagely, 8, 3), ["0 1 2", "3 4 5", "6 7"]);
        assert_eq!(pulled(Strategy::Averagely, 2, 3), ["0", "1", ""]);
        assert_eq!(pulled(Strategy::ByCircle, 8, 3), ["0 3 6", "1 4 7", "2 5"]);
        assert_eq!(assigned(8, 1, |q, c, _| to_pull(Strategy::Averagely, q, c, "stranger")), [""]);
    }

    #[test]
    fn queues_are_popped_by_all_clients_or_by_some() {
        let popped = |queues, clients, shared| {
            assigned(queues, clients, |q, c, client| to_pop(Strategy::Averagely, q, c, client, shared))
        };
        assert_eq!(popped(8, 3, -1), ["-1 -1"; 3], "every queue of both brokers");
        assert_eq!(popped(8, 3, 2), ["-1 -1"; 3]);
        assert_eq!(popped(8, 4, 1), ["0 1 2 3", "2 3 4 5", "4 5 6 7", "0 1 6 7"]);
        assert_eq!(popped(2, 4, 1), ["0", "1", "0", "1"]);
    }
}
