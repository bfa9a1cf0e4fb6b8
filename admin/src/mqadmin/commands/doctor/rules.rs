//! Finds the problems in the facts. Pure.

use super::facts::{Controllers, Facts, Replica, Report, is_loopback};
use crate::mqadmin::commands::group_differences;
use crate::mqadmin::commands::values::Values;
use client::AdminError;
use proto::body::MINIMUM_KEY;
use proto::body::{ClusterInfo, LAGGING_GROUPS_KEY, LaggingGroup, SKIPS_KEY, SkipReason, Skipped, Slowness};
use proto::code::response;
use proto::weak_settings::WeakSetting;
use std::collections::{BTreeMap, BTreeSet};

const CLOCK_SKEW_MS: f64 = 1_000.0;
/// A disk is reported so many percent before its broker refuses sends.
const DISK_MARGIN: f64 = 10.0;
const FEWEST_FILES: u64 = 4_096;
/// Linux's default.
const FEWEST_MAPS: u64 = 65_530;
const MORE_FILES: &str = "raise the hard limit: LimitNOFILE in a unit, --ulimit nofile in Docker, else limits.conf";

/// Clients would notice a failover if replicas differed in these.
const EQUAL_IN_A_SET: [&str; 23] = [
    "aclEnable",
    "authenticationEnabled",
    "authorizationEnabled",
    "autoCreateSubscriptionGroup",
    "autoCreateTopicEnable",
    "brokerPermission",
    "deduplicateSends",
    "enableLmq",
    "enableMultiDispatch",
    "enablePropertyFilter",
    "enableRetryTopicV2",
    "enabledAppendPropCRC",
    "fileReservedTime",
    "haTlsMode",
    "maxMessageSize",
    "messageDelayLevel",
    "messageIndexEnable",
    "packEnable",
    "recallMessageEnable",
    "rejectTransactionMessage",
    "timerMaxDelaySec",
    "timerWheelEnable",
    "transactionCheckMax",
];
const WHERE_ARCHIVED: [&str; 4] =
    ["tieredStorageLevel", "tieredStoreFilePath", "objectStoreEndpoint", "objectStoreBucket"];
const ARCHIVE_BEHIND_S: i64 = 300;
/// These matter only on a master, so slaves with a fixed role may differ.
const EQUAL_IF_ELECTED: [&str; 3] = ["flushDiskType", "minInSyncReplicas", "inSyncReplicas"];

#[derive(Debug, serde::Serialize)]
pub(super) struct Finding {
    /// A name for scripts.
    pub check: &'static str,
    pub subjects: Vec<String>,
    pub problem: String,
    pub cure: String,
}

#[derive(Default)]
struct Findings(Vec<Finding>);

pub(super) fn diagnose(facts: &Facts) -> Vec<Finding> {
    let mut found = Findings::default();
    found.nameservers(facts);
    facts.controllers.iter().for_each(|it| found.controllers(it, facts));
    for (name, replicas) in &facts.sets {
        found.set(name, replicas);
        found.archive(name, replicas);
        found.unread(name, replicas);
        found.packs(name, replicas);
        replicas.iter().for_each(|it| found.replica(name, it));
    }
    found.consumers(facts);
    found.declarations(facts);
    for (address, proxy) in &facts.proxies {
        let cure = "check the ports and the network of the proxy's host; its log has more (PROXY.md)";
        proxy.problems.iter().for_each(|problem| found.add("proxy", &format!("proxy {address}"), problem, cure));
    }
    for (server, expires) in &facts.certificates {
        if let Some(problem) = node::tls::expiry_warning(*expires, facts.now_ms) {
            found.add(
                "certificate",
                server,
                problem,
                "replace its file, which is in force within seconds (SECURITY.md)",
            );
        }
    }
    let replicas = || facts.sets.values().flatten();
    if let Some(versions) = differing(replicas(), "brokerVersionDesc").or(differing(replicas(), "batonBuild")) {
        found.add("versions", "brokers", format!("versions differ: {versions}"), "finish the upgrade (UPGRADING.md)");
    } else {
        found.format_version(facts);
    }
    if let Some(limit) = facts.file_limit.filter(|it| *it < FEWEST_FILES) {
        found.add("host-files", "this host", format!("a server started here can open only {limit} files"), MORE_FILES);
    }
    if let Some(limit) = facts.map_limit.filter(|it| *it < FEWEST_MAPS) {
        let problem = format!("a broker here can map only {limit} files");
        found.add("host-maps", "this host", problem, "run `sysctl vm.max_map_count=262144`");
    }
    found.0
}

/// Each value of a key with its replicas, if there are several values.
fn differing<'a>(replicas: impl Iterator<Item = &'a Replica>, key: &str) -> Option<String> {
    let mut by_value = BTreeMap::<_, Vec<_>>::new();
    for (replica, values) in replicas.filter_map(|it| Some((it, it.values()?))) {
        by_value.entry(values.0.get(key).map_or("none", String::as_str)).or_default().push(&*replica.address);
    }
    let each: Vec<_> = by_value.iter().map(|(value, at)| format!("{value} at {}", at.join(", "))).collect();
    (each.len() > 1).then(|| each.join("; "))
}

impl Findings {
    fn add(&mut self, check: &'static str, subject: &str, problem: impl Into<String>, cure: impl Into<String>) {
        let (problem, cure) = (problem.into(), cure.into());
        match self.0.iter_mut().find(|it| it.problem == problem && it.cure == cure) {
            Some(same) => same.subjects.push(subject.to_owned()),
            None => self.0.push(Finding { check, subjects: vec![subject.to_owned()], problem, cure }),
        }
    }

    fn unanswered(&mut self, check: &'static str, subject: &str, why: &AdminError, cure: &str) {
        if why.code() == Some(response::NO_PERMISSION) {
            let cure =
                "put a super user into $ROCKETMQ_HOME/conf/tools.yml, and run `mqadmin --sign-for-brokers doctor`";
            return self.add("not-examined", subject, "not examined, because this user may not ask", cure);
        }
        self.add(check, subject, format!("no answer: {why}"), cure);
    }

    /// Brokers without Baton's controllers have the version 0.
    fn format_version(&mut self, facts: &Facts) {
        for (set, replicas) in &facts.sets {
            let number = |key| replicas.iter().filter(|it| it.is_master).find_map(|it| it.values()?.number(key));
            if let Some((version, newest)) = number("batonFormatVersion").zip(number("batonNewestFormat"))
                && version > 0.0
                && version < newest
            {
                let problem = format!("the format version is {version}, so what the programs' {newest} adds is off");
                let cure =
                    "run `mqadmin raiseFormatVersion` once you need no way back to the last release (UPGRADING.md)";
                self.add("format-version", &format!("broker set {set}"), problem, cure);
            }
        }
    }

    fn archive(&mut self, set: &str, replicas: &[Replica]) {
        let subject = &format!("broker set {set}");
        if let Some(values) = WHERE_ARCHIVED.iter().find_map(|key| Some((key, differing(replicas.iter(), key)?))) {
            let problem = format!("the archive stops or moves at a failover, because `{}` is {}", values.0, values.1);
            self.add("archive-differs", subject, problem, "give all replicas the same keys (BACKUP.md)");
        }
        for values in replicas.iter().filter_map(Replica::values) {
            let behind_s = values.0.get("batonArchiveBehindMs").and_then(|ms| ms.parse().ok()).unwrap_or(0_i64) / 1000;
            let problem = match values.0.get("batonArchiveError") {
                Some(error) => format!("the archive is {behind_s} s behind: {error}"),
                None if behind_s > ARCHIVE_BEHIND_S => format!("the archive is {behind_s} s behind"),
                None => continue,
            };
            self.add("archive-behind", subject, problem, "see `When the archive is behind` in BACKUP.md");
        }
    }

    fn unread(&mut self, set: &str, replicas: &[Replica]) {
        // The slaves keep the same files for the same groups.
        let master = replicas.iter().filter(|it| it.is_master).filter_map(Replica::values);
        for lagging in master.flat_map(|it| it.list::<LaggingGroup>(LAGGING_GROUPS_KEY)) {
            let problem =
                format!("{lagging}; no file expires before it has read on, and a full disk refuses all sends");
            self.add("disk-held", set, problem, lagging.cure());
        }
        // A slave may have been the master then.
        for skipped in replicas.iter().filter_map(Replica::values).flat_map(|it| it.list(SKIPS_KEY)) {
            let Skipped { group, topic, reason, messages, .. } = skipped;
            let (why, cure) = match reason {
                SkipReason::Lost => ("of which no intact copy was left", "look into the disks (INTEGRITY.md)"),
                _ => ("which had expired", "see `Unread messages` in BACKLOG.md"),
            };
            let problem = format!("group {group} was moved past {messages} unread messages of {topic}, {why}");
            self.add("skipped-messages", set, problem, cure);
        }
    }

    fn packs(&mut self, set: &str, replicas: &[Replica]) {
        for replica in replicas {
            let Some(Ok(Report { storage, .. })) = &replica.report else { continue };
            for problem in &storage.problems {
                let subject = format!("{set} {}", replica.address);
                self.add("pack-problem", &subject, problem, "see `When something fails` in RETENTION.md");
            }
            for topic in storage.topics.iter().filter(|_| replica.is_master) {
                let [log, packs] = [topic.log_bytes, topic.pack_bytes()].map(|bytes| bytes >> 20);
                let (name, reason) = (&topic.topic, topic.kept_for());
                let takes = format!("topic {name} takes {log} MiB in the log and {packs} MiB in packs, for {reason}");
                if topic.fills_disk {
                    self.add(
                        "topic-refused",
                        set,
                        format!("{takes}; it fills the disk, and gets no sends"),
                        topic.cure(),
                    );
                } else if topic.is_at_limit() {
                    let cure = format!("raise its limit.storage, or {}", topic.cure());
                    self.add("topic-refused", set, format!("{takes}; it is at its limit, and gets no sends"), cure);
                } else if !topic.groups.is_empty() && topic.reserve_hours.is_none() {
                    self.add("packs-held", set, takes, topic.cure());
                }
            }
        }
    }

    fn nameservers(&mut self, facts: &Facts) {
        // One replica may have another address at each nameserver (`brokerAddressByNetwork`).
        let count = |it: &ClusterInfo, set| it.broker_addr_table.get(set).map_or(0, |it| it.broker_addrs.len());
        let most = |set| facts.nameservers.iter().flat_map(|it| &it.cluster).map(|it| count(it, set)).max();
        let cure = "start the brokers with all nameservers in `namesrvAddr`; their logs say why a registration fails";
        for nameserver in &facts.nameservers {
            let subject = &format!("nameserver {}", nameserver.address);
            match &nameserver.cluster {
                Err(why) => self.unanswered("nameserver-down", subject, why, "start it, or correct its address"),
                Ok(_) if facts.sets.is_empty() => self.add("no-brokers", subject, "no broker is registered", cure),
                Ok(cluster) => {
                    for set in facts.sets.keys().filter(|it| Some(count(cluster, *it)) < most(*it)) {
                        self.add(
                            "routes-differ",
                            subject,
                            format!("it lacks replicas of {set} that others know"),
                            cure,
                        );
                    }
                }
            }
        }
    }

    fn controllers(&mut self, group: &Controllers, facts: &Facts) {
        for (address, knows_leader) in &group.named {
            let subject = &format!("controller {address}");
            match knows_leader {
                Err(why) => {
                    let cure =
                        "start it, or correct `controllerAddr`; if only brokers reach it, run this on their host";
                    self.unanswered("controller-down", subject, why, cure);
                }
                Ok(false) => {
                    let cure = "start a majority of the controllers, and let them reach each other (CONTROLLER.md)";
                    self.add("no-leader", subject, "it knows no leader, without which no master is replaced", cure);
                }
                Ok(true) => {}
            }
        }
        let subject = &format!("controllers {}", group.named.iter().map(|it| &*it.0).collect::<Vec<_>>().join(";"));
        if (1..3).contains(&group.members) {
            let problem = format!("a group of {} replaces no master once one of them fails", group.members);
            self.add("few-controllers", subject, problem, "run three: `mqadmin addController` (CONTROLLER.md)");
        }
        if group.settings.is_on("enableElectUncleanMaster") {
            let problem = "they may elect a replica that lacks acknowledged messages";
            self.add("unclean-elections", subject, problem, "set `enableElectUncleanMaster=false`");
        }
        for (name, set) in &group.sets {
            let replicas = facts.sets.get(name).into_iter().flatten().filter_map(|it| Some((it, it.values()?)));
            let learners: BTreeSet<_> =
                replicas.clone().filter(|it| it.1.is_on("asyncLearner")).map(|it| &it.0.address).collect();
            for it in set.not_in_sync_replicas.iter().filter(|it| !learners.contains(&it.broker_address)) {
                let subject = &format!("{name} {}", it.broker_address);
                let (problem, cure) = match (it.alive, it.spare) {
                    // A replica in a far zone is a spare by design.
                    (true, Some(Slowness::Distance { .. })) if it.zone.is_some() => continue,
                    (true, Some(slowness)) => {
                        let problem = format!("it is a spare, and cannot take over at once: {slowness}");
                        self.add("slow-replica", subject, problem, "mend its host; it joins when it is fast again");
                        continue;
                    }
                    (true, None) => {
                        ("it is not in sync, so it cannot take over", "`mqadmin explain` says what it waits for")
                    }
                    (false, _) => ("it is down", "start it, or if it is gone for good run `mqadmin removeBroker`"),
                };
                self.add("out-of-sync", subject, problem, cure);
            }
            let minimum = |it: &Values| it.number(MINIMUM_KEY).or(it.number("minInSyncReplicas"));
            let wanted = replicas.filter(|it| it.0.is_master).find_map(|it| minimum(it.1));
            if let Some(wanted) = wanted.filter(|it| *it > set.in_sync_replicas.len() as f64) {
                let problem = format!("it refuses sends: fewer than {wanted} replicas are in sync");
                let cure = "start more replicas; see `When too few replicas are in sync` in ACKNOWLEDGEMENT.md";
                self.add("below-minimum", name, problem, cure);
            }
        }
    }

    fn set(&mut self, name: &str, replicas: &[Replica]) {
        if !replicas.iter().any(|it| it.is_master) {
            let cure = "start its last master; with controllers, `mqadmin explain` says why nobody is elected";
            self.add("no-master", name, "it has no master, and takes no sends", cure);
        }
        let groups: BTreeSet<_> = replicas.iter().filter_map(Replica::values).map(Values::controllers).collect();
        if groups.len() > 1 {
            self.add("controllers-differ", name, "its replicas name different controllers", "give all the same list");
        }
        let is_elected = groups.iter().any(|it| !it.is_empty());
        let master = replicas.iter().filter(|it| it.is_master).find_map(Replica::values);
        if !is_elected && replicas.len() > 1 && master.is_some_and(|it| it.text("brokerRole") == "ASYNC_MASTER") {
            let problem = "its master waits for no slave, so the newest acknowledged messages are lost with its disk";
            self.add("async-master", name, problem, "set `brokerRole=SYNC_MASTER` (DEPLOYMENT.md)");
        }
        for key in EQUAL_IN_A_SET.iter().chain(EQUAL_IF_ELECTED.iter().filter(|_| is_elected)) {
            if let Some(values) = differing(replicas.iter(), key) {
                let cure = format!("give all replicas the same `{key}`, or a failover changes it");
                self.add("settings-differ", name, format!("`{key}` is {values}"), cure);
            }
        }
    }

    fn declarations(&mut self, facts: &Facts) {
        for set in &facts.absent_sets {
            let cure = "start its brokers; if it is gone for good, run `mqadmin retireSet --lost` (SETS.md)";
            self.add("set-down", &format!("broker set {set}"), "no replica of it is registered", cure);
        }
        let by_cluster = facts.consumers.values().flatten().map(|it| (&it.cluster, &it.declaration.differences));
        for (key, parties) in BTreeMap::from_iter(by_cluster).into_values().flatten() {
            // The check of groups has more to say.
            if !key.starts_with("group/") {
                let parties = Vec::from_iter(parties.iter().map(|sets| sets.join(", "))).join(" | ");
                let cure = "give all sets one value with `baton apply`, for a user with its password (DECLARE.md)";
                self.add("sets-disagree", &key.replacen('/', " ", 1), format!("the sets disagree: {parties}"), cure);
            }
        }
    }

    fn consumers(&mut self, facts: &Facts) {
        // Another cluster's group of the same name is another group.
        let mut sets_by_group = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (set, answer) in &facts.consumers {
            let consumers = match answer {
                Ok(consumers) => consumers,
                Err(why) => {
                    self.unanswered("groups-not-examined", set, why, "run this again; its master's log may say why");
                    continue;
                }
            };
            for (group, settings) in &consumers.groups {
                sets_by_group.entry((&consumers.cluster, group)).or_default().insert(set.as_str(), settings);
            }
        }
        for ((_, group), of_sets) in &sets_by_group {
            for difference in group_differences::differences(of_sets) {
                self.add("groups-differ", &format!("group {group}"), difference, group_differences::cure(group));
            }
        }
    }

    fn replica(&mut self, set: &str, replica: &Replica) {
        let subject = &format!("{set} {}", replica.address);
        let cure = "set `brokerIP1` or `brokerAddressByNetwork` to an address that clients reach, and open its port";
        match &replica.report {
            None => self.add("loopback-address", subject, "clients on other hosts cannot reach this address", cure),
            Some(Err(why)) => self.unanswered("unreachable-address", subject, why, cure),
            Some(Ok(it)) if it.values.text("brokerName") != set => {
                let problem = format!("this address leads to a replica of {}", it.values.text("brokerName"));
                self.add("foreign-address", subject, problem, cure);
            }
            Some(Ok(report)) => {
                self.machine(subject, report);
                self.settings(subject, &report.values);
            }
        }
    }

    fn machine(&mut self, subject: &str, Report { values, asked, .. }: &Report) {
        let skew = |clock: f64| (clock - *asked.end() as f64).max(*asked.start() as f64 - clock);
        if let Some(ms) = values.number("batonClock").map(skew).filter(|it| *it > CLOCK_SKEW_MS) {
            let problem = format!("its clock is {:.0} s from this host's, so timers come early or late", ms / 1000.0);
            self.add("clock", subject, problem, "run chrony or systemd-timesyncd on both hosts");
        }
        let used = ["commitLogDiskRatio", "consumeQueueDiskRatio"].iter().filter_map(|it| values.number(it));
        let used = 100.0 * used.fold(0.0, f64::max);
        let level = values.number("diskSpaceWarningLevelRatio").filter(|it| *it < 100.0).map(|it| it.clamp(35.0, 90.0));
        let cure = "enlarge the disk, or lower `fileReservedTime`";
        if let Some(level) = level.filter(|it| used >= it - DISK_MARGIN) {
            self.add("disk-full", subject, format!("its disk is {used:.0} % full; from {level} % on sends fail"), cure);
        }
        if values.number("batonDiskFree").zip(values.number("mappedFileSizeCommitLog")).is_some_and(|it| it.0 < it.1) {
            self.add("disk-small", subject, "its disk has no room for another file of the commit log", cure);
        }
        if let Some(limit) = values.number("batonFileLimit").filter(|it| *it < FEWEST_FILES as f64) {
            self.add("open-files", subject, format!("it can open only {limit} files and connections"), MORE_FILES);
        }
    }

    fn settings(&mut self, subject: &str, values: &Values) {
        // A broker that does not know the key trusts everybody.
        let trusts_all = values.0.get("trustedNetworks").is_none_or(|networks| networks.contains("/0"));
        let is_exposed = trusts_all && !is_loopback(values.text("bindAddress"));
        let is_elected = !values.controllers().is_empty();
        if is_exposed && !values.is_on("authenticationEnabled") && !values.is_on("aclEnable") {
            let problem = "anybody who reaches the port can read, send and delete";
            self.add("no-users", subject, problem, "create users, and set `authenticationEnabled=true` (SECURITY.md)");
        }
        if is_exposed && is_elected && !values.is_on("controllerAclEnable") {
            let cure = "give all servers a shared secret, or narrow `trustedNetworks` (SECURITY.md)";
            self.add("no-secret", subject, "anybody who reaches the port can pose as a controller or a slave", cure);
        }
        for weak in WeakSetting::find(|key| values.text(key)) {
            self.add(weak.check, subject, weak.problem(), weak.cure());
        }
        if let Some(permission) = values.number("brokerPermission").filter(|it| *it as i32 & 6 != 6) {
            let problem = format!("`brokerPermission={permission}` keeps producers or consumers away");
            self.add("permission", subject, problem, "set it to 6 with `mqadmin updateBrokerConfig`");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/operator/doctor.rs` plants the others in real processes.
    #[test]
    fn versions_and_the_limits_of_this_host_are_compared() {
        let facts = |build: &str, map_limit| {
            let replica = |build: &str| {
                let values =
                    Values::parse(&format!("brokerName=a\nbindAddress=::1\nbatonBuild={build}\nbatonClock=2500"));
                // A slow answer is no wrong clock.
                let report = Some(Ok(Report { values, asked: 0..=5_000, storage: Default::default() }));
                Replica { address: "h:1".into(), is_master: true, report }
            };
            Facts { sets: [("a".into(), vec![replica("1"), replica(build)])].into(), map_limit, ..Facts::default() }
        };
        let checks = |it| diagnose(&it).iter().map(|it| it.check).collect::<Vec<_>>();
        assert_eq!(checks(facts("1", Some(FEWEST_MAPS))), [""; 0]);
        assert_eq!(checks(facts("2", Some(1_000))), ["versions", "host-maps"]);
    }
}
