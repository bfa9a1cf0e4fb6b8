//! What a command is: its name, its options, and what it asks of which servers. `commands` lists all commands.

use super::options::{Given, Opt};
use super::servers::{Server, Servers};
use super::{Context, note, print};
use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use proto::remoting::Frame;
use std::cell::RefCell;

/// A command.
pub(crate) struct Command {
    pub name: &'static str,
    pub about: &'static str,
    pub options: &'static [Opt],
    pub action: Action,
}

pub(crate) enum Action {
    Change(Change),
    /// What the other variants do not describe. The first field has the codes of its requests.
    Run(&'static [i32], &'static dyn Run),
    Absent(Absent),
}

/// An async function that runs a command. `AsyncFn` itself cannot be a trait object.
pub(crate) trait Run {
    fn run<'a>(&'a self, context: &'a Context, given: &'a Given) -> LocalBoxFuture<'a, anyhow::Result<()>>;
}

impl<F: AsyncFn(&Context, &Given) -> anyhow::Result<()>> Run for F {
    fn run<'a>(&'a self, context: &'a Context, given: &'a Given) -> LocalBoxFuture<'a, anyhow::Result<()>> {
        Box::pin(self(context, given))
    }
}

/// Changes something on each of several servers.
pub(crate) struct Change {
    pub on: Servers,
    pub code: i32,
    /// Returns the fields and the body of the request.
    pub request: fn(&Given) -> anyhow::Result<Frame>,
    /// Returns the text about a server, by its address, that has made the change.
    pub done: fn(&Given, &str) -> String,
    /// Returns the last text. The list has the addresses of all servers that have made the change.
    pub summary: fn(&Given, &[String]) -> String,
}

/// Fields and body of a request. [`Change::code`] is its code.
pub(crate) fn request() -> Frame {
    Frame::request(0)
}

impl Action {
    pub const fn of(codes: &'static [i32], run: &'static impl AsyncFn(&Context, &Given) -> anyhow::Result<()>) -> Self {
        Action::Run(codes, run)
    }

    /// The codes of the requests that the command sends, besides those that look for servers (105, 106, 1005).
    /// `tests/operator/commands.rs` compares them with what is sent.
    pub fn codes(&self) -> &[i32] {
        match self {
            Action::Change(change) => std::slice::from_ref(&change.code),
            Action::Run(codes, _) => codes,
            Action::Absent(_) => &[],
        }
    }

    pub async fn run(&self, context: &Context, given: &Given) -> anyhow::Result<()> {
        match self {
            Action::Change(change) => change.run(context, given).await,
            Action::Run(_, run) => run.run(context, given).await,
            Action::Absent(absent) => bail!(*absent),
        }
    }
}

/// A command for a feature that Baton does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("nothing was done: this command is for {feature}, which Baton does not have{}", self.advice())]
pub(crate) struct Absent {
    pub feature: &'static str,
    /// What the operator can do instead.
    pub instead: Option<&'static str>,
}

impl Absent {
    /// The end of the sentence that names the feature.
    pub fn advice(&self) -> String {
        self.instead.map(|it| format!("; {it}")).unwrap_or_default()
    }
}

impl Change {
    pub async fn run(&self, context: &Context, given: &Given) -> anyhow::Result<()> {
        let request = Frame { code: self.code, ..(self.request)(given)? };
        // Baton's servers say here, for example, that a new value counts from the next start on.
        let remarks = RefCell::new(Vec::new());
        let change = async |server: &Server| {
            let answer = context.admin.succeed(&server.address, request.clone()).await?;
            let remark = String::from_utf8_lossy(&answer.body);
            if !remark.trim().is_empty() {
                remarks.borrow_mut().push(format!("{}: {}", server.address, remark.trim()));
            }
            Ok((self.done)(given, &server.address))
        };
        let outcome = self.on.find(context, given).await?.each(change).await?;
        if !outcome.done.is_empty() {
            print(&(self.summary)(given, &outcome.done))?;
        }
        remarks.take().iter().for_each(|it| note(it));
        outcome.result()
    }
}
