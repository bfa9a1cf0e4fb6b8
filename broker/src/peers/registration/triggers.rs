//! Decides when a change makes the broker register again.
//!
//! A registration carries all topics. So changes of topics that follow each other closely share one, and registering
//! takes the same share of the time with any number of topics. The first such change does not wait, nor does any other
//! change, such as that of the role.

use messaging::Broker;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The pause between two registrations for changed topics, for each topic of the broker.
const PAUSE_PER_TOPIC: Duration = Duration::from_micros(50);
/// A broker with fewer topics does not pause.
const MANY_TOPICS: usize = 500;

pub(super) struct Triggers {
    urgent: watch::Receiver<()>,
    topics: watch::Receiver<()>,
    /// Whether changed topics have caused the last registration.
    was_for_topics: bool,
    topics_wait_until: Instant,
}

impl Triggers {
    pub(super) fn of(broker: &Broker) -> Triggers {
        Triggers {
            urgent: broker.topics.urgent_registrations(),
            topics: broker.topics.topic_registrations(),
            was_for_topics: false,
            topics_wait_until: Instant::now(),
        }
    }

    /// Call this before reading what to register.
    pub(super) fn clear(&mut self) {
        self.urgent.mark_unchanged();
        self.topics.mark_unchanged();
    }

    /// Waits until a broker with so many topics has to register.
    pub(super) async fn next(&mut self, topics: usize) {
        if std::mem::take(&mut self.was_for_topics) && topics >= MANY_TOPICS {
            self.topics_wait_until = Instant::now() + PAUSE_PER_TOPIC * topics as u32;
        }
        let topics_are_due = async {
            tokio::time::sleep_until(self.topics_wait_until).await;
            self.topics.changed().await
        };
        tokio::select! {
            biased;
            _ = self.urgent.changed() => {}
            _ = topics_are_due => self.was_for_topics = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_change_of_topics_that_follows_another_one_waits() {
        let ((role, urgent), (table, topics), began) = (watch::channel(()), watch::channel(()), Instant::now());
        let mut triggers = Triggers { urgent, topics, was_for_topics: false, topics_wait_until: began };
        let mut due_ms = async |topics| {
            table.send_replace(());
            triggers.next(topics).await;
            triggers.clear();
            began.elapsed().as_millis()
        };
        assert_eq!([due_ms(10_000).await, due_ms(499).await, due_ms(10_000).await], [0, 0, 500]);
        role.send_replace(());
        assert_eq!(due_ms(10_000).await, 500);
    }
}
