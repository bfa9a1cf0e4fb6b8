//! Where RocketMQ's mqadmin and Baton's print different things about the same cluster, and why.

use std::collections::BTreeSet;

/// Removes something from the output of either tool.
type Mask = fn(&str) -> String;

struct Difference {
    /// The first words of command lines.
    of: &'static [&'static str],
    why: &'static str,
    mask: Mask,
}

/// What is meant to differ. Each entry has to show in the test.
const DIFFERENCES: [Difference; 8] = [
    Difference {
        of: &["getUser", "listUser"],
        why: "Baton prints passwords only with --showPassword",
        mask: |it| it.replace("  other ", "  ******"),
    },
    Difference {
        of: &["updateTopicList -c", "updateSubGroupList -c"],
        why: "RocketMQ prints its help after it has succeeded",
        mask: |it| lines(it, |line| !line.starts_with("usage: ") && !line.starts_with(' ')),
    },
    Difference {
        of: &["updateTopic -b"],
        why: "Baton sets the order configuration only after the broker has accepted the topic",
        mask: sorted,
    },
    Difference {
        of: &[
            "topicList",
            "consumerStatus",
            "getBrokerConfig",
            "getBrokerEpoch",
            "getControllerConfig",
            "getNamesrvConfig",
            "createUser",
            "updateUser",
            "deleteUser",
            "createAcl",
            "updateAcl",
            "deleteAcl",
        ],
        why: "RocketMQ prints topics, keys and replicas in the order of a hash table",
        mask: sorted,
    },
    Difference {
        of: &["queryMsgByKey"],
        why: "the column #IndexKey is for an index in RocksDB, which Baton does not have",
        mask: |it| it.lines().map(|line| line.chars().take(96).chain(['\n']).collect::<String>()).collect(),
    },
    Difference {
        of: &[
            "queryMsgByUniqueKey",
            "queryMsgById",
            "queryMsgByOffset",
            "printMsg",
            "printMsgByQueue",
            "consumeMessage",
        ],
        why: "RocketMQ lists the checksum of the stored record among the message's properties, and takes its tracks \
              from offsets and connections alone",
        mask: |it| without_tracks(&without_checksums(it)),
    },
    Difference {
        of: &["electMaster"],
        why: "RocketMQ means to list the replicas, but does not find them in the controller's answer",
        mask: |it| lines(it, |line| !line.starts_with("#Broker ")),
    },
    Difference {
        of: &["resetMasterFlushOffset"],
        why: "the broker refuses, and Baton prints its reason without a stack trace",
        mask: |it| it.find("master flush offset: ").map_or(it, |at| &it[at..]).split(" BROKER: ").take(1).collect(),
    },
];

/// What changes from one run of a command to the next, whichever tool runs it.
const VOLATILE: [(&[&str], Mask); 3] = [
    // Rates and ages.
    (&["topicStatus", "consumerProgress", "clusterList", "haStatus", "statsAll", "clusterRT"], without_fractions),
    // Ids, queues, offsets and durations of new messages. RocketMQ's `queryMsgById -s` keeps the id, Baton's does not.
    (&["sendMessage", "sendMsgStatus", "checkMsgSendRT", "queryMsgById -t sent"], without_numbers),
    // Times, counters and epochs.
    (
        &["brokerStatus", "consumerStatus", "producer", "electMaster", "exportMetrics", "getLiteGroupInfo"],
        without_numbers,
    ),
];

fn without_tracks(printed: &str) -> String {
    let rest = |line| match str::contains(line, "MessageTrack [") {
        true => line.rsplit(']').next().unwrap_or_default(),
        false => line.trim_start_matches("WARN: No Consumer"),
    };
    printed.lines().map(rest).filter(|it| !it.is_empty()).flat_map(|it| [it, "\n"]).collect()
}

/// Compares outputs, and remembers which differences it has seen.
#[derive(Default)]
pub struct Comparison {
    seen: BTreeSet<&'static str>,
}

impl Comparison {
    /// `printed` is RocketMQ's output and Baton's. The error shows the lines that only one of them has.
    pub fn of(&mut self, line: &str, printed: [String; 2]) -> Result<(), String> {
        let is_for = |of: &[&str]| of.iter().any(|it| format!("{line} ").starts_with(&format!("{it} ")));
        // Blanks and line ends at the end do not count: RocketMQ leaves the last line of many commands open.
        let masked = |printed: [String; 2], mask: Mask| printed.map(|it| mask(&it).trim_end().to_owned());
        let mut printed = masked(printed, str::to_owned);
        for (_, mask) in VOLATILE.iter().filter(|it| is_for(it.0)) {
            printed = masked(printed, *mask);
        }
        for difference in DIFFERENCES.iter().filter(|it| is_for(it.of)) {
            if printed[0] != printed[1] {
                self.seen.insert(difference.why);
                printed = masked(printed, difference.mask);
            }
        }
        let [java, ours] = &printed;
        let only = |one: &str, other: &str| lines(one, |line| !other.lines().any(|it| it == line));
        match java == ours {
            true => Ok(()),
            false => {
                Err(format!("{line}\n--- only RocketMQ\n{}--- only Baton\n{}", only(java, ours), only(ours, java)))
            }
        }
    }

    /// The reasons of the differences that no output has had.
    pub fn unseen(&self) -> impl Iterator<Item = &'static str> {
        DIFFERENCES.iter().map(|it| it.why).filter(|it| !self.seen.contains(it))
    }
}

fn lines(printed: &str, is_kept: impl Fn(&str) -> bool) -> String {
    printed.lines().filter(|it| is_kept(it)).map(|it| format!("{it}\n")).collect()
}

fn without_checksums(printed: &str) -> String {
    let mut pieces = printed.split(", __CRC32#=");
    let first = pieces.next();
    first.into_iter().chain(pieces.map(|piece| piece.trim_start_matches(|c: char| c.is_ascii_digit()))).collect()
}

fn sorted(printed: &str) -> String {
    let mut lines: Vec<_> = printed.lines().map(str::trim_end).collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// Masks numbers such as `0.25`, but not addresses.
fn without_fractions(printed: &str) -> String {
    without(printed, |it| it.matches('.').count() == 1)
}

/// Masks numbers and ids, but not addresses.
fn without_numbers(printed: &str) -> String {
    without(printed, |it| it.matches('.').count() < 2)
}

/// Replaces numbers by `#`. Several blanks become one, because the length of a number moves the columns.
fn without(printed: &str, is_volatile: fn(&str) -> bool) -> String {
    let is_digit = |it: &char| matches!(it, '0'..='9' | 'A'..='F' | '.');
    let word = |word: &str| {
        let characters: Vec<char> = word.chars().collect();
        let runs = characters.chunk_by(|a, b| is_digit(a) == is_digit(b)).map(String::from_iter);
        let is_number = |run: &str| run.contains(|it: char| it.is_ascii_digit()) && is_volatile(run);
        runs.map(|it| if is_number(&it) { "#".to_owned() } else { it }).collect::<String>()
    };
    printed.lines().map(|it| it.split_whitespace().map(word).collect::<Vec<_>>().join(" ") + "\n").collect()
}
