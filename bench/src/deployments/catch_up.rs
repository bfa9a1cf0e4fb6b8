//! Measures how fast an empty replica copies a large log, and how much longer sends take meanwhile.

use super::cluster::{Cluster, Form};
use super::fill::fill;
use super::sendfile::{self, Sink};
use super::{GIB, Place, Scenario, mb_per_second};
use crate::steady_load::SteadyLoad;
use crate::table::Figures;
use admin::mqbench::report::millis;
use anyhow::ensure;
use std::time::{Duration, Instant};

/// The numbers of the two brokers.
const MASTER: usize = 0;
const REPLICA: usize = 1;
/// How long sends are measured while a replica copies. It may go on for minutes.
const UNDER_LOAD: Duration = Duration::from_secs(10);
/// A replica that copies nothing for so long is an error.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two looks at the replica. More looks would take processor time from the copy.
const POLL: Duration = Duration::from_millis(20);

/// How a replica has copied a log.
struct Copied {
    /// From the start of its process.
    first_byte: Duration,
    mb_per_second: f64,
    /// When the measurement began, and how many bytes the replica had by then.
    first: (Instant, u64),
}

/// The speed of sendfile in MB/s.
struct Sent {
    thrown_away: f64,
    into_file: f64,
    /// Until the file is synced.
    onto_disk: f64,
}

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(place, Form::Controllers, 1)?;
    let master = cluster.whole().await?;
    let end = fill(&cluster, &master, place.size).await?;
    cluster.rest(&master).await?;
    let sent = send(&cluster, end).await?;
    let (copied, onto_disk) = copy_and_remove(&mut cluster, end).await?;
    let mut add = |name, unit, value| figures.add(Scenario::CatchUp, name, unit, value);
    add("commit log", "GiB", end as f64 / GIB as f64);
    add("sendfile over loopback", "MB/s", sent.thrown_away);
    add("sendfile over loopback into a file", "MB/s", sent.into_file);
    add("sendfile over loopback onto the disk", "MB/s", sent.onto_disk);
    add("empty replica copies", "MB/s", copied.mb_per_second);
    add("empty replica copies onto the disk, with its queues", "MB/s", onto_disk);
    add("empty replica, share of sendfile", "%", copied.mb_per_second / sent.thrown_away * 100.0);
    add("empty replica, share of sendfile into a file", "%", copied.mb_per_second / sent.into_file * 100.0);
    add("empty replica, share of sendfile onto the disk", "%", onto_disk / sent.onto_disk * 100.0);
    add("replica started → first byte", "ms", millis(copied.first_byte));
    at_half_load(&mut cluster, &master, figures).await
}

async fn at_half_load(cluster: &mut Cluster, master: &str, figures: &mut Figures) -> anyhow::Result<()> {
    let load = SteadyLoad::at_half_speed(&cluster.admin, &cluster.namesrv()).await?;
    let alone = load.measure().await?;
    let end = cluster.log_end(master).await?;
    let (copied, beside) = load.during(copy(cluster, end, UNDER_LOAD)).await?;
    load.end().await?;
    let mut add = |name, unit, value| figures.add(Scenario::CatchUp, name, unit, value);
    add("half load, p99 of sends", "ms", alone.p99_ms);
    add("half load, p99 of sends while a replica copies", "ms", beside.p99_ms);
    add("half load, growth of p99", "times", beside.p99_ms / alone.p99_ms);
    // Less than 100 if producers get too little of the processors. After a short stall they make up for it.
    add("half load, sends while a replica copies", "%", beside.per_second / alone.per_second * 100.0);
    add("half load, failed", "sends", beside.failed as f64);
    add("half load, empty replica copies", "MB/s", copied.mb_per_second);
    Ok(())
}

async fn send(cluster: &Cluster, end: u64) -> anyhow::Result<Sent> {
    let (log, file) = (cluster.store(MASTER).join("commitlog"), cluster.store(REPLICA).with_extension("copy"));
    let copy = async |sink| {
        let speed = sendfile::measure(log.clone(), end, sink).await?;
        std::fs::remove_file(&file)?;
        anyhow::Ok(speed)
    };
    let thrown_away = sendfile::measure(log.clone(), end, Sink::Nothing).await?;
    // A virtual machine gets new memory from its host slowly. So each copy follows one that has just freed as much.
    copy(Sink::File(file.clone())).await?;
    let into_file = copy(Sink::File(file.clone())).await?;
    let onto_disk = copy(Sink::SyncedFile(file.clone())).await?;
    // The replica follows the same kind of copy. The deletion of a synced file takes so long that the host takes the
    // memory back.
    copy(Sink::File(file.clone())).await?;
    Ok(Sent { thrown_away, into_file, onto_disk })
}

/// Has a replica copy the whole log. Removes it, and returns when the master does not wait for it any more.
///
/// Also returns its MB/s until log and queues are on the disk.
async fn copy_and_remove(cluster: &mut Cluster, end: u64) -> anyhow::Result<(Copied, f64)> {
    let copied = copy(cluster, end, Duration::MAX).await?;
    cluster.rest(&cluster.ports().broker_addresses()[REPLICA]).await?;
    let (at, from) = copied.first;
    let onto_disk = mb_per_second(end - from, at.elapsed());
    cluster.kill_broker(REPLICA);
    std::fs::remove_dir_all(cluster.store(REPLICA))?;
    cluster.whole().await?;
    Ok((copied, onto_disk))
}

/// Starts an empty replica. Observes it until it has the log up to `end`, or for `longest` after its first byte.
async fn copy(cluster: &mut Cluster, end: u64, longest: Duration) -> anyhow::Result<Copied> {
    let began = Instant::now();
    let replica = cluster.start_broker(REPLICA)?;
    let (mut first, mut last) = (None, (began, 0));
    loop {
        cluster.check_running()?;
        // Without an answer the replica is still starting.
        let has = cluster.log_end(&replica).await.unwrap_or_default();
        let now = Instant::now();
        if has > last.1 {
            last = (now, has);
        }
        if has > 0 {
            let (at, from) = *first.get_or_insert((now, has));
            ensure!(from < end, "the replica had copied everything before it answered: measure more with --size");
            if has >= end || now - at > longest {
                let mb_per_second = mb_per_second(has - from, now - at);
                return Ok(Copied { first_byte: at - began, mb_per_second, first: (at, from) });
            }
        }
        ensure!(now - last.0 < TIMEOUT, "the replica has copied nothing for {} s", TIMEOUT.as_secs());
        tokio::time::sleep(POLL).await;
    }
}
