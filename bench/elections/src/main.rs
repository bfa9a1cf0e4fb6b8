//! The election lab: models of well-known election systems, and Baton's own state machines, under the same faults.
//!
//! Begin with [`model`], and then any of [`models`]. [`world`] runs them through [`faults`], and [`history`] finds the
//! violations. README.md explains the table.

mod faults;
mod history;
mod model;
mod models;
mod table;
mod trace;
mod world;

use models::SYSTEMS;
use std::io::Write;
use std::num::NonZero;
use std::process::ExitCode;

/// For each problem.
const SEEDS: u64 = 20;
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/README.md");

fn main() -> ExitCode {
    models::raft::silence_assertions();
    run().inspect_err(|why| eprintln!("{why}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn run() -> Result<(), Box<dyn std::error::Error>> {
    let setting = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let parse = |it: String| it.parse().map(NonZero::get).map_err(|_| format!("SEEDS={it:?}: want a number from 1"));
    let (seeds, mut out) = (setting("SEEDS").map_or(Ok(SEEDS), parse)?, std::io::stdout());
    if let Some(name) = setting("TRACE") {
        let unknown = || format!("TRACE={name:?}: want one of {}", SYSTEMS.map(|it| it.name).join(", "));
        let trace = trace::shortest(models::find(&name).ok_or_else(unknown)?, seeds);
        return Ok(write!(out, "{}", trace.unwrap_or(format!("{name} has no violation within {seeds} seeds.\n")))?);
    }
    writeln!(out, "{seeds} seeds each of: split brain/late votes/false death/data after an election\n")?;
    write!(out, "{}", table::HEADER)?;
    let mut rows = String::new();
    for row in SYSTEMS.iter().map(|it| table::row(it, seeds)) {
        write!(out, "{row}")?;
        rows += &row;
    }
    if seeds == SEEDS && !std::fs::read_to_string(PAGE).map_err(|why| format!("{PAGE}: {why}"))?.contains(&rows) {
        return Err("README.md has another table: put this one in its place".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
