//! `--stale`: asks an observer instead of the controllers' leader.

use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::{Context, note};
use anyhow::ensure;
use proto::remoting::Frame;

pub(super) const STALE: Opt = Opt::flag("s", "stale", "Baton: ask the observer at -a, whose answer may be out of date");

/// Returns the answer, and prints how old it may be.
pub(super) async fn ask(context: &Context, given: &Given, request: Frame) -> anyhow::Result<Frame> {
    let addresses = client::nameservers(given.required("a"));
    ensure!(addresses.len() == 1, refused("with --stale, -a is the address of one observer"));
    let answer = context.admin.succeed(&addresses[0], request.with_ext("allowStale", true)).await?;
    if let Some(ms) = answer.ext.get("staleMills").and_then(|it| it.parse::<u64>().ok()) {
        note(&format!("an observer has answered: changes of the last {ms} ms may be missing"));
    }
    Ok(answer)
}
