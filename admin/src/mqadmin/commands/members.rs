//! The members of the group of controllers, their roles and their releases. Only Baton has these commands.

use super::super::command::{Action, Command};
use super::super::options::{Given, Opt};
use super::super::{Context, print};
use super::CONTROLLER;
use anyhow::bail;
use proto::code::request;
use proto::header::BatonControllersRequest;
use std::time::{Duration, Instant};

const ID: Opt = Opt::value("i", "id", "the controller's id, as in n3").required();
/// Within this time a new controller has to catch up, or another one to lead.
const TIME_LIMIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

pub(super) const ADD: Command = Command {
    name: "addController",
    about: "Baton: add a controller to the group; it counts once it has copied everything.",
    options: &[
        CONTROLLER,
        ID,
        Opt::value("s", "address", "where it is reached, host:port").required(),
        Opt::flag("ob", "observer", "it follows the log and answers questions, but never votes"),
    ],
    action: Action::of(&[request::BATON_CONTROLLERS], &add),
};

pub(super) const PROMOTE: Command = Command {
    name: "promoteController",
    about: "Baton: make a voter of an observer.",
    options: &[CONTROLLER, ID],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "promote").await),
};

pub(super) const DEMOTE: Command = Command {
    name: "demoteController",
    about: "Baton: make an observer of a voter.",
    options: &[CONTROLLER, ID],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "demote").await),
};

pub(super) const REMOVE: Command = Command {
    name: "removeController",
    about: "Baton: remove a controller from the group, for good.",
    options: &[CONTROLLER, ID],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "remove").await),
};

pub(super) const TRANSFER: Command = Command {
    name: "transferLeadership",
    about: "Baton: let another controller lead.",
    options: &[CONTROLLER, ID],
    action: Action::of(&[request::BATON_CONTROLLERS], &transfer),
};

pub(super) const LIST: Command = Command {
    name: "listControllers",
    about: "Baton: the controllers, who leads, and who is still catching up.",
    options: &[CONTROLLER],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "list").await),
};

pub(super) const VERSION: Command = Command {
    name: "getFormatVersion",
    about: "Baton: the format that the cluster writes, and the release of each controller and replica.",
    options: &[CONTROLLER],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "version").await),
};

pub(super) const RAISE_VERSION: Command = Command {
    name: "raiseFormatVersion",
    about: "Baton: end an upgrade. Afterwards no process of an earlier release is let in.",
    options: &[CONTROLLER],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| show(context, given, "raise").await),
};

async fn add(context: &Context, given: &Given) -> anyhow::Result<()> {
    if given.has("ob") {
        return show(context, given, "observe").await;
    }
    let id = given.required("i");
    change(context, given, "add").await?;
    let voter = |text: &str| line_of(text, id).is_some_and(|it| !it.contains("\tlearner\t"));
    let why = format!(
        "controller {id} is a member and has not caught up within {} s: is it running, with controllerJoin=true and an \
         empty controllerStorePath? It is made a voter as soon as it has; see `mqadmin listControllers`",
        TIME_LIMIT.as_secs()
    );
    print(&until(context, given, voter, &why).await?)
}

async fn transfer(context: &Context, given: &Given) -> anyhow::Result<()> {
    let id = given.required("i");
    change(context, given, "transfer").await?;
    let leads = |text: &str| line_of(text, id).is_some_and(|it| it.contains("\tleader\t"));
    let why = format!("controller {id} does not lead: it may be behind or unreachable; see `mqadmin listControllers`");
    print(&until(context, given, leads, &why).await?)
}

async fn show(context: &Context, given: &Given, action: &str) -> anyhow::Result<()> {
    print(&change(context, given, action).await?)
}

async fn change(context: &Context, given: &Given, action: &str) -> anyhow::Result<String> {
    let option = |short| given.get(short).filter(|_| action != "list").map(str::to_owned);
    let (controller_id, controller_address) = (option("i"), option("s"));
    let what = BatonControllersRequest { action: action.to_owned(), controller_id, controller_address };
    let leader = context.admin.controller_leader(given.required("a")).await?;
    Ok(context.admin.change_controllers(&leader, &what).await?)
}

/// Lists the controllers until the list is as wanted. While the leadership changes, no controller may answer for a
/// moment.
async fn until(context: &Context, given: &Given, is_so: impl Fn(&str) -> bool, why: &str) -> anyhow::Result<String> {
    let deadline = Instant::now() + TIME_LIMIT;
    while Instant::now() < deadline {
        match change(context, given, "list").await {
            Ok(text) if is_so(&text) => return Ok(text),
            _ => tokio::time::sleep(POLL).await,
        }
    }
    bail!("{why}")
}

fn line_of<'a>(text: &'a str, id: &str) -> Option<&'a str> {
    text.lines().find(|it| it.split('\t').next() == Some(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_is_found_by_its_whole_id() {
        let text = "n1\th1:9878\tleader\traft id 2\nn11\th2:9878\tlearner\traft id 4\n";
        assert_eq!(line_of(text, "n11"), Some("n11\th2:9878\tlearner\traft id 4"));
        assert_eq!(line_of(text, "n"), None);
    }
}
