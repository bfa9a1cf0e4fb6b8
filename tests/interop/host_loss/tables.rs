//! Prints the figures of all runs, and compares those behind the proxy with their targets.

use super::account::{Account, Figures, Run};
use super::clients::OWN_CLIENT;
use super::flow::{LONG_REST, REST};
use super::hosts::Loss;
use crate::figures::median_and_worst;
use std::time::Duration;

const GAPS: [fn(&Figures) -> Duration; 2] = [|run| run.send_gap, |run| run.delivery_gap];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Proxy,
    Direct,
    RocketMq,
}

/// What one client went through in the losses of one kind.
pub struct Row {
    loss: Loss,
    client: &'static str,
    way: Way,
    runs: Vec<Figures>,
}

/// Adds one run of each account to its row, and prints it.
pub fn add(rows: &mut Vec<Row>, way: Way, accounts: &[Account], loss: Loss, run: &Run) {
    for account in accounts {
        let figures = account.figures(run);
        println!("{loss:?}, {}, {}: {figures:.2?}", account.name, way.name());
        if let Some(failure) = account.first_failure(run) {
            println!("    first failure: {failure:.200}");
        }
        match rows.iter_mut().find(|row| (row.loss, row.client, row.way) == (loss, account.name, way)) {
            Some(row) => row.runs.push(figures),
            None => rows.push(Row { loss, client: account.name, way, runs: vec![figures] }),
        }
    }
}

pub fn print_figures(rows: &[Row]) {
    println!(
        "\nEach cell has the median and the worst run. Times are in ms. Producers rest {REST:?} after a send, and \
         RocketMQ's clients without a proxy {LONG_REST:?}.\n\n\
         | lost host | client | way | runs | gap of sends | gap of deliveries | slowest message | failed sends | \
         lost | not received | stored twice | out of order |\n|{}",
        "---|".repeat(12)
    );
    let columns: [fn(&Figures) -> u64; 8] = [
        |run| run.send_gap.as_millis() as u64,
        |run| run.delivery_gap.as_millis() as u64,
        |run| run.slowest.as_millis() as u64,
        |run| run.harm.failed,
        |run| run.harm.lost,
        |run| run.harm.not_received,
        |run| run.harm.stored_twice,
        |run| run.harm.out_of_order,
    ];
    let mut rows: Vec<_> = rows.iter().collect();
    rows.sort_by_key(|row| (row.loss as u8, row.client, row.way as u8));
    for Row { loss, client, way, runs } in rows {
        let cells = columns.map(|column| median_and_worst(runs.iter().map(column))).join(" | ");
        println!("| {loss:?} | {client} | {} | {} | {cells} |", way.name(), runs.len());
    }
}

pub fn print_targets(rows: &[Row]) {
    println!(
        "\nThrough the proxy. Ratios are of medians, each for sends and for deliveries.\n\n\
         | lost host | client | harmed messages in all runs: 0 | gap to that of {OWN_CLIENT}: \
         at most 1.5 | gap to that for Master: at most 1.5 for Slave, 3 for MasterAndLeader |\n|{}",
        "---|".repeat(5)
    );
    let find = |loss, client, way| rows.iter().find(|row| (row.loss, row.client, row.way) == (loss, client, way));
    for row in rows.iter().filter(|row| row.way == Way::Proxy) {
        let harmed: u64 = row.runs.iter().map(|run| run.harm.sum()).sum();
        let to_own = row.ratios(find(row.loss, OWN_CLIENT, Way::Direct), 1.5);
        let master = find(Loss::Master, row.client, Way::Proxy).filter(|_| row.loss != Loss::Master);
        let to_master = row.ratios(master, if row.loss == Loss::Slave { 1.5 } else { 3.0 });
        println!("| {:?} | {} | {harmed} {} | {to_own} | {to_master} |", row.loss, row.client, outcome(harmed == 0));
    }
}

pub fn outcome(is_met: bool) -> &'static str {
    if is_met { "met" } else { "MISSED" }
}

impl Row {
    fn ratios(&self, base: Option<&Row>, limit: f64) -> String {
        let Some(base) = base else { return "–".to_owned() };
        let [sends, deliveries] = GAPS.map(|gap| self.median(gap).div_duration_f64(base.median(gap)));
        format!("{sends:.2}, {deliveries:.2} {}", outcome(sends.max(deliveries) <= limit))
    }

    fn median(&self, gap: fn(&Figures) -> Duration) -> Duration {
        let mut gaps: Vec<_> = self.runs.iter().map(gap).collect();
        gaps.sort_unstable();
        gaps[gaps.len() / 2]
    }
}

impl Way {
    fn name(self) -> &'static str {
        match self {
            Way::Proxy => "mqproxy",
            Way::Direct => "direct",
            Way::RocketMq => "RocketMQ's servers",
        }
    }
}
