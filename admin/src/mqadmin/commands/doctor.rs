//! `doctor`: names the problems of a live cluster and of this host, each with its cure. `facts` asks, and `rules`
//! decides. It changes nothing.

mod facts;
mod rules;

use crate::brief::one_line;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::table::Page;
use proto::code::request::*;

pub(super) const DOCTOR: Command = Command {
    name: "doctor",
    about: "Name the problems of a cluster and of this host, each with its cure.",
    options: &[super::JSON],
    action: Action::of(
        &[
            BATON_PROXIES,
            GET_BROKER_CONFIG,
            GET_BROKER_RUNTIME_INFO,
            CONTROLLER_GET_SYNC_STATE_DATA,
            GET_CONTROLLER_CONFIG,
            GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
            BATON_DECLARATION,
            BATON_TOPIC_STORAGE,
        ],
        &async |context, _| {
            let findings = rules::diagnose(&facts::gather(context).await?);
            for it in &findings {
                let [subjects, problem, cure] = [&it.subjects.join(", "), &it.problem, &it.cure].map(|it| one_line(it));
                context.show(Page::of(format!("{subjects}\n  problem: {problem}\n  cure:    {cure}\n\n"), it))?;
            }
            anyhow::ensure!(findings.is_empty(), "problems found: {}", findings.len());
            if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
                eprintln!("No problem found.");
            }
            Ok(())
        },
    ),
};
