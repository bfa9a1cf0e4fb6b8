//! Measures the mean time of creating topics or groups one after the other, on the quick-start cluster.

use super::Comparison;
use crate::features::broker::Clients;
use crate::figures::admin;
use crate::rounds::Place;
use admin::mqbench::demo;
use admin::mqbench::quick_start::{Form, Lifetime, Ports, QuickStart};
use admin::mqbench::report::millis;
use anyhow::Context;
use node::remoting::ClientOptions;
use proto::remoting::Frame;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The measurement begins so far below the size, so that the smaller table has that size on average.
const BELOW: u64 = 250;
/// It ends when half the size is added, or after this time, in which each replica writes its whole table.
const LONGEST: Duration = Duration::from_secs(5);
/// Entries in a request that fills the table.
const AT_ONCE: u64 = 1_000;
/// The nameserver has the filled table by then.
const SETTLING: Duration = Duration::from_secs(1);

/// Makes the request that creates entries with these names.
type Create = fn(Box<dyn Iterator<Item = String>>) -> Frame;

pub(super) async fn measure(place: &Place<'_>, create: Create, mut comparison: Comparison<'_>) -> anyhow::Result<()> {
    let cluster = QuickStart::lay_out(place.folder, &place.programs, Ports::free()?, Form::Controllers)?;
    let _processes = demo::start(&cluster, Lifetime::WithUs).await?;
    let master = admin(&cluster).master_address(demo::BROKER_SET).await?.context("the set has no master")?;
    let clients = Clients::new(&master, &ClientOptions::default());
    let add = |numbers: Range<u64>| clients.succeed(0, create(Box::new(numbers.map(|it| format!("scale-{it}")))));
    let (mut count, mut means) = (0, [0.0; 2]);
    for (size, mean) in comparison.sizes.into_iter().zip(&mut means) {
        let first = size - BELOW;
        for from in (count..first).step_by(AT_ONCE as usize) {
            add(from..first.min(from + AT_ONCE)).await?;
        }
        tokio::time::sleep(SETTLING).await;
        count = first;
        let began = Instant::now();
        while count < first + size / 2 && began.elapsed() < LONGEST {
            add(count..count + 1).await?;
            count += 1;
        }
        *mean = millis(began.elapsed()) / (count - first) as f64;
    }
    comparison.add("one more", "ms", means);
    Ok(())
}
