//! The end of a run: collects everything that went wrong, and prints the table of faults.

use super::Chaos;
use super::errors::unannounced;
use super::faults::FAULTS;
use super::groups::Groups;
use super::servers::Servers;
use baton_tests::history::{Account, History};
use baton_tests::{Load, loudly};
use std::sync::Arc;
use std::time::Duration;

/// How many errors of RocketMQ's servers are shown.
const SHOWN: usize = 40;

impl Chaos {
    /// Checks all messages, logs and processes, and fails with all errors at once.
    pub fn verify(mut self, seed: u64, took: Duration) {
        // The last round may not have reached its end.
        self.round = None;
        self.attempt(Chaos::end_faults);
        self.attempt(Chaos::becomes_whole);
        let histories = self.stop_loads();
        let ours = self.verify_histories(&histories);
        self.verify_consumers();
        self.attempt(Chaos::verify_groups);
        self.verify_applications();
        self.attempt(Chaos::verify_logs);
        self.attempt(Chaos::verify_old_files);
        self.attempt(Chaos::verify_errors);
        let epoch = self.cluster.replicas().map_or(0, |it| it.master_epoch);
        let still = histories.iter().map(|it| it.stood_still()).max().unwrap_or_default();
        let summary = format!(
            "seed {seed}, {took:.0?}, last epoch {epoch}, {} of ours lost of {}, no acknowledgement for {still:.1?} \
             in all",
            ours.lost, ours.acknowledged
        );
        loudly(&self.table(&summary));
        let wrong = std::mem::take(&mut self.wrong);
        match self.servers {
            Servers::Ours => assert!(wrong.is_empty(), "{} complaints:\n{}", wrong.len(), wrong.join("\n")),
            Servers::Java => {
                self.cluster.keep_if_asked();
                let text = wrong.iter().take(SHOWN).map(|it| format!("\n  {it}")).collect::<String>();
                loudly(&format!("helped {} times; {} complaints{text}", self.helped, wrong.len()));
            }
        }
    }

    fn stop_loads(&mut self) -> Vec<Arc<History>> {
        let loads = std::mem::take(&mut self.loads);
        let histories = loads.iter().map(|it| it.history.clone()).collect();
        loads.into_iter().for_each(|it| _ = self.attempt(|_| Load::stop(it)));
        histories
    }

    fn verify_histories(&mut self, histories: &[Arc<History>]) -> Account {
        let nameserver = self.cluster.nameserver().to_owned();
        let mut all = Account::default();
        for history in histories {
            if let Some((account, wrong)) = self.attempt(|_| history.verify(&nameserver)) {
                loudly(&format!("{}: {account:?}", history.topic));
                self.wrong.extend(wrong);
                all.add(account);
            }
        }
        all
    }

    fn verify_consumers(&mut self) {
        let nameserver = self.cluster.nameserver().to_owned();
        for readers in std::mem::take(&mut self.readers) {
            let found = self.attempt(|_| readers.verify(&nameserver));
            self.wrong.extend(found.unwrap_or_default());
        }
    }

    fn verify_groups(&mut self) {
        if let Some(report) = self.groups.take().map(Groups::finish) {
            loudly(&report.text());
            assert!(report.is_clean(), "{}", report.text());
        }
    }

    fn verify_applications(&mut self) {
        if let Some(sdk) = self.sdk.take() {
            self.attempt(|it| loudly(&sdk.verify(&it.cluster)));
        }
        if let Some(applications) = self.applications.take() {
            let judged = self.attempt(|it| applications.verify(&it.cluster));
            let (said, found) = judged.unwrap_or_default();
            said.iter().for_each(|it| loudly(it));
            self.wrong.extend(found);
        }
    }

    /// Checks that all replicas have the same bytes and the same epoch history. The producers have stopped.
    fn verify_logs(&mut self) {
        let differences = self.cluster.log_differences();
        self.wrong.extend(differences);
    }

    /// Reports errors that no fault explains, and processes that have ended by themselves.
    fn verify_errors(&mut self) {
        if self.servers == Servers::Java {
            return;
        }
        if let Some(proxy) = self.proxy.take() {
            let errors = unannounced(proxy.process.output().as_bytes(), &[]);
            self.wrong.extend(errors.into_iter().map(|error| format!("mqproxy: {error}")));
            self.attempt(|_| loudly(&proxy.counters()));
        }
        let announced = std::mem::take(&mut self.announced);
        for node in self.cluster.nodes_mut() {
            let log = std::fs::read(node.log()).unwrap_or_default();
            let expected = announced.get(&node.name).map_or(&[][..], Vec::as_slice);
            self.wrong.extend(unannounced(&log, expected).into_iter().map(|it| format!("{}: {it}", node.name)));
            if node.has_ended_by_itself() {
                self.wrong.push(format!("{} has ended by itself", node.name));
            }
        }
    }

    fn table(&mut self, summary: &str) -> String {
        let faults: usize = self.told.values().map(|it| it.times).sum();
        let struck: u64 = self.cluster.nodes_mut().map(|it| it.interposed().struck()).sum();
        let mut table = format!("chaos: {summary}; {faults} faults, {struck} writes and syncs failed or late\n");
        table += &format!("{:<38} {:>5} {:>24} {:>20}\n", "fault", "times", "longest without an ack", "longest repair");
        for fault in FAULTS {
            if let Some(it) = self.told.get(fault.name) {
                let (gap, repair) = (format!("{:.1?}", it.longest_gap), format!("{:.1?}", it.longest_repair));
                table += &format!("{:<38} {:>5} {gap:>24} {repair:>20}\n", fault.name, it.times);
            }
        }
        table
    }
}
