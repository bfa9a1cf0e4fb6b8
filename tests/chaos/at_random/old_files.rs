//! Files of the log that expire during the faults. They contain only messages that the run does not check, because
//! these were sent first.

use super::Chaos;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, TIMEOUT, logs, queries};
use std::fs::File;
use std::time::{Duration, SystemTime};

const TOPIC: &str = "old";
/// About 20 files of the log.
const MESSAGES: usize = 200;
const BODY: usize = 100_000;
/// How many files of each replica expire with one fault.
const AT_ONCE: usize = 2;
/// Longer than `fileReservedTime`, and than any clock is set back.
const AGE: Duration = Duration::from_secs(100 * 3600);

/// Sends the messages, and returns the end of the log.
#[track_caller]
pub fn fill_old_files(cluster: &Cluster) -> i64 {
    cluster.create_topic_everywhere(TOPIC, 1);
    let master = &cluster.brokers[cluster.wait_master()].address;
    let mut connection = Connection::open(master, TIMEOUT).expect("the master listens");
    for _ in 0..MESSAGES {
        let answer = connection.call(queries::send_request(TOPIC, 0, vec![b'x'; BODY]), TIMEOUT);
        assert_eq!(answer.expect("an answer").code, queries::OK);
    }
    queries::epochs(master).expect("the master answers").max_offset
}

impl Chaos {
    /// Makes old files of each broker expire. A running broker deletes them at once, and another one when it runs
    /// again.
    pub fn expire_files(&mut self) {
        let mut expired = 0;
        // Another fault of this round may have wiped a broker's store.
        for log in self.cluster.brokers.iter().map(|it| it.commit_log()).filter(|it| it.exists()) {
            let files = logs::files(&log);
            let old = files.windows(2).filter(|it| it[1].0 <= self.old_files).take(AT_ONCE);
            for (_, path) in old.map(|it| &it[0]) {
                // The broker may delete the file at this moment.
                let aged =
                    File::options().write(true).open(path).and_then(|it| it.set_modified(SystemTime::now() - AGE));
                expired += usize::from(aged.is_ok());
            }
        }
        if expired == 0 {
            self.uncount();
        }
    }

    /// Checks that the master continues the queue's numbers after the expired messages.
    pub fn verify_old_files(&mut self) {
        if self.old_files > 0 {
            let master = &self.cluster.brokers[self.cluster.wait_master()].address;
            let end = queries::queue_end(master, TOPIC, 0);
            if end != Some(MESSAGES as i64) {
                self.report(&format!("topic {TOPIC} goes on with number {end:?}, want {MESSAGES}"));
            }
        }
    }
}
