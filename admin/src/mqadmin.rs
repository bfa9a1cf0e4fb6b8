//! `mqadmin`: finds the command, reads its options and runs it. `commands` lists all commands.
//!
//! Options and texts on stdout are RocketMQ's, byte for byte, so that existing scripts keep working. Only failures
//! differ: mqadmin prints one line on stderr that says what failed, where, and what to do. Its exit status is
//!
//! - 1 if nothing was done or found,
//! - 2 if the command line is wrong, or the command is for a feature that Baton does not have,
//! - 3 if only some of several servers have done it.
//!
//! RocketMQ's prints a stack trace and ends with 0.

mod absent_sets;
mod command;
pub(crate) mod commands;
mod help;
mod java_text;
mod options;
#[cfg(test)]
mod reference;
mod servers;
mod table;
mod terminal;
pub(crate) mod transport;

use crate::profile::Profile;
use anyhow::Context as _;
use client::{Admin, AdminError, AdminOptions, Producer, ProducerOptions};
use command::{Absent, Action, Command};
use commands::THEMES;
use jiff::tz::TimeZone;
use node::properties::nearest;
use node::tls::ClientTls;
use options::{COMMON, Given, Opt, UsageError, refused};
use servers::Partly;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use table::{Output, Page};
use transport::Transport;

/// What a command works with.
pub(crate) struct Context {
    pub admin: Admin,
    /// With which requests to brokers are signed.
    pub credentials: Option<(String, String)>,
    pub tls: Option<ClientTls>,
    /// For status pages, which only trusted hosts and those with the secret get.
    pub as_peer: Option<ClientTls>,
    pub output: Output,
}

impl Context {
    pub fn show(&self, page: impl Into<Page>) -> anyhow::Result<()> {
        self.output.show(page.into())
    }

    pub fn producer(&self, group: &str) -> Result<Producer, AdminError> {
        let mut checked = self.admin.namesrv().iter().map(|it| Admin::check_address(it));
        let first = checked.next().ok_or(AdminError::NoNameserver)?;
        checked.fold(first, Result::or)?;
        Ok(Producer::start(ProducerOptions {
            namesrv: self.admin.namesrv().to_vec(),
            group: group.to_owned(),
            credentials: self.credentials.clone(),
            signing: self.admin.options().broker_signing(),
            tls: self.tls.clone(),
            ..ProducerOptions::default()
        }))
    }
}

/// Runs `mqadmin` with these arguments, without the program's name.
pub async fn mqadmin(args: Vec<String>) -> ExitCode {
    let ran = match transport(args) {
        Ok((args, transport)) => {
            if transport.prints_requests {
                node::telemetry::print_requests();
            }
            dispatch(&args, transport).await
        }
        Err(error) => Err(error),
    };
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error);
            ExitCode::from(status(&error))
        }
    }
}

/// Prints a failure on one line, although a server's remark may have several.
fn report(error: &anyhow::Error) {
    let lines: Vec<String> = format!("{error:#}").lines().map(|it| it.trim().to_owned()).collect();
    eprintln!("mqadmin: {}", terminal::text_for(&std::io::stderr(), &lines.join(" ")));
}

/// Tells the operator on stderr what a command that has succeeded has not done. Scripts read stdout.
pub(crate) fn note(text: &str) {
    eprintln!("mqadmin: note: {}", terminal::text_for(&std::io::stderr(), text));
}

fn status(error: &anyhow::Error) -> u8 {
    match error {
        it if it.is::<UsageError>() || it.is::<Absent>() => 2,
        it if matches!(it.downcast_ref(), Some(AdminError::NoNameserver | AdminError::NoAddress { .. })) => 2,
        it if it.is::<Partly>() => 3,
        _ => 1,
    }
}

/// Reads the options in [`help::BEFORE_COMMANDS`]. They stand before the command, because all options after it are
/// RocketMQ's.
fn transport(mut args: Vec<String>) -> anyhow::Result<(Vec<String>, Transport)> {
    let mut transport = Transport::default();
    loop {
        match args.first().map(String::as_str) {
            Some("--sign-for-brokers") => transport.signs_for_brokers = true,
            Some("--requests") => transport.prints_requests = true,
            Some("--tls") => transport.use_tls(None, note)?,
            Some("--tls-config") => {
                anyhow::ensure!(args.len() > 1, refused("--tls-config needs a file with tls.client keys"));
                transport.use_tls(Some(args.remove(1).as_ref()), note)?;
            }
            _ => return Ok((args, transport)),
        }
        args.remove(0);
    }
}

async fn dispatch(args: &[String], transport: Transport) -> anyhow::Result<()> {
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] | ["help"] | ["-h" | "--help"] => {
            let lines = |commands: &'static [Command]| commands.iter().map(|it| (it.name, it.about)).collect();
            print(&help::overview(THEMES.iter().map(|(title, commands)| (*title, lines(commands)))))
        }
        ["help", name] => print(&help_of(find(name)?)),
        [name, ..] => run(find(name)?, &args[1..], transport).await,
    }
}

/// All commands, in the order of the overview.
fn all() -> impl Iterator<Item = &'static Command> {
    THEMES.iter().flat_map(|(_, commands)| *commands)
}

/// Finds a command. As in RocketMQ, upper and lower case do not matter.
fn find(name: &str) -> Result<&'static Command, UsageError> {
    all().find(|it| it.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
        let like = nearest(name, all().map(|it| it.name)).map(str::to_owned);
        UsageError::UnknownCommand { name: name.to_owned(), like }
    })
}

/// Adds the codes of the command's requests to RocketMQ's text. Access control lists know requests by their codes.
fn help_of(command: &Command) -> String {
    let text = help::of_command(command.name, command.options);
    match command.action.codes() {
        [] => text,
        codes => text + &format!("\nRequests: {}\n", codes.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")),
    }
}

async fn run(command: &Command, args: &[String], transport: Transport) -> anyhow::Result<()> {
    check_time_zone()?;
    let options: Vec<Opt> = COMMON.iter().chain(command.options).copied().collect();
    let args = if matches!(command.action, Action::Absent(_)) { &[] } else { args };
    // Help needs no profile, and a wrong command line is reported first.
    let profile = Profile::find(note);
    let given = match options::parse_with(&options, args, profile.as_ref().unwrap_or(&Profile::default())) {
        Ok(given) if given.has("h") => return print(&help_of(command)),
        Ok(given) => given,
        Err(UsageError::Unrecognized { token, .. }) if help::goes_before_commands(&token) => {
            return Err(refused(format!("{token} goes before the command's name, right after `mqadmin`")).into());
        }
        Err(error) => {
            print(&help_of(command))?;
            return Err(error.into());
        }
    };
    let profile = profile?;
    let namesrv = profile.nameservers(given.get("n"));
    let options = AdminOptions { namesrv, ..transport.admin_options(&profile)? };
    let is_signed = options.broker_credentials.is_some();
    let (credentials, tls) = (options.broker_credentials.clone(), options.tls.clone());
    let admin = Admin::new(options);
    let context = Context { admin, credentials, tls, as_peer: profile.as_peer()?, output: output(command, &given)? };
    let ran = repeat(command, &context, &given).await;
    ran.map_err(|error| if is_signed { error } else { with_cure(error) })?;
    absent_sets::check(&context, command.name, &given).await
}

/// Says how to sign, if a server has refused a request without a signature.
fn with_cure(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    if !["username cannot be null", "No accessKey is configured"].iter().any(|it| text.contains(it)) {
        return error;
    }
    error.context(
        "requests have to be signed: name the cluster's profile in BATON_PROFILE. Or write accessKey and secretKey \
         into $ROCKETMQ_HOME/conf/tools.yml, and run `mqadmin --sign-for-brokers COMMAND`; with a user's password, \
         leave out `controllerAclStrict` there",
    )
}

/// Runs the command once, or again and again with pauses of `-i` seconds. Once a run has succeeded, later failures are
/// printed and do not end the repetition.
async fn repeat(command: &Command, context: &Context, given: &Given) -> anyhow::Result<()> {
    let pause = interval(command, given)?;
    let mut has_worked = false;
    loop {
        let ran = command.action.run(context, given).await;
        context.output.finish()?;
        let Some(pause) = pause.filter(|_| has_reader()) else { return ran };
        match ran {
            Ok(()) => has_worked = true,
            Err(error) if has_worked || error.is::<Partly>() => report(&error),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns the pause between two rounds of `-i`, in seconds. An empty value means 3, as in RocketMQ.
fn interval(command: &Command, given: &Given) -> Result<Option<Duration>, UsageError> {
    if !command.options.iter().any(|it| it.long == "interval") {
        return Ok(None);
    }
    if given.get("i") == Some("") {
        return Ok(Some(Duration::from_secs(3)));
    }
    Ok(given.parse("i", "a number of seconds")?.map(Duration::from_secs))
}

/// Refuses an unknown time zone. The time in `resetOffsetByTime -s` would silently count as UTC.
fn check_time_zone() -> anyhow::Result<()> {
    let Ok(name) = std::env::var("TZ") else { return Ok(()) };
    let zone = TimeZone::try_system();
    zone.map(drop).with_context(|| format!("TZ={name} names no time zone; want a name such as Asia/Shanghai"))
}

/// Reads `-o json`, which has no short name in commands with another `-o`.
fn output(command: &Command, given: &Given) -> Result<Output, UsageError> {
    let option = command.options.iter().find(|it| it.long == "output");
    match option.and_then(|it| Some((it.short, given.get(it.short)?))) {
        None => Ok(Output::Text),
        Some((_, "json")) => Ok(Output::Json(Default::default())),
        Some((option, value)) => Err(UsageError::IllTyped { option, value: value.to_owned(), want: "json" }),
    }
}

static HAS_READER: AtomicBool = AtomicBool::new(true);

/// Whether anybody still reads stdout. `| head` and `| grep -q` close it early.
pub(crate) fn has_reader() -> bool {
    HAS_READER.load(Ordering::Relaxed)
}

/// Writes to stdout and flushes. Without a reader this does nothing: a change has to reach all servers all the same.
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    let text = terminal::text_for(&out, text);
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {
            HAS_READER.store(false, Ordering::Relaxed);
            Ok(())
        }
        written => written.context("cannot write to stdout"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use options::Need;

    #[test]
    fn how_to_connect_stands_before_the_command() {
        let read = |line: &str| transport(line.split(' ').map(str::to_owned).collect());
        let (args, it) = read("--tls --requests --sign-for-brokers clusterList -n a:1").unwrap();
        assert_eq!((args.join(" ").as_str(), it.tls.is_some()), ("clusterList -n a:1", true));
        assert_eq!((it.signs_for_brokers, it.prints_requests), (true, true));
        let (args, it) = read("clusterList --tls").unwrap();
        assert_eq!((args.join(" ").as_str(), it.tls.is_some()), ("clusterList --tls", false));
        assert_eq!((it.signs_for_brokers, it.prints_requests), (false, false));
        assert!(read("--tls-config").err().unwrap().to_string().contains("needs a file"));
        assert!(read("--tls-config /nowhere clusterList").err().unwrap().to_string().contains("/nowhere"));
    }

    #[test]
    fn names_ignore_case_and_a_misspelled_one_names_the_nearest() {
        assert_eq!(find("CLUSTERLIST").ok().map(|it| it.name), Some("clusterList"));
        let error = |name| find(name).err().map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(error("nope"), "The sub command nope not exist; `mqadmin help` lists all");
        assert!(error("topiclst").ends_with(". Did you mean topicList?"), "{}", error("topiclst"));
    }

    #[test]
    fn the_exit_status_tells_what_has_happened() {
        let partly = Partly { done: "a:1".into(), failed: "b:1: connection refused".into() };
        assert_eq!(status(&anyhow::Error::from(partly).context("deleting")), 3);
        assert_eq!(status(&UsageError::MissingArgument("t").into()), 2);
        assert_eq!(status(&AdminError::NoNameserver.into()), 2);
        assert_eq!(status(&anyhow::anyhow!("a:1: connection refused")), 1);
    }

    #[test]
    fn who_is_refused_without_a_signature_is_told_how_to_sign() {
        let partly = Partly { done: "a:1".into(), failed: "b:1: username cannot be null.".into() };
        for (error, is_told) in [
            (anyhow::anyhow!("a:1: code 16: username cannot be null."), true),
            (anyhow::anyhow!("No accessKey is configured").context("a:1"), true),
            (partly.into(), true),
            (anyhow::anyhow!("a:1: connection refused"), false),
        ] {
            let (before, status_before) = (format!("{error:#}"), status(&error));
            let told = with_cure(error);
            assert_eq!(format!("{told:#}").contains("mqadmin --sign-for-brokers"), is_told, "{before}");
            assert!(format!("{told:#}").ends_with(&before) && status(&told) == status_before, "{told:#}");
        }
    }

    #[test]
    fn help_is_what_a_jvm_prints() {
        let command = find("updateKvConfig").unwrap();
        expect_test::expect![[r"
            usage: mqadmin updateKvConfig [-h] -k <arg> [-n <arg>] -s <arg> -v <arg>
             -h,--help                Print help
             -k,--key <arg>           set the key name
             -n,--namesrvAddr <arg>   Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'
             -s,--namespace <arg>     set the namespace
             -v,--value <arg>         set the key value

            Requests: 100
        "]]
        .assert_eq(&help_of(command));
    }

    /// Each command reads what its help says, and names the requests that it sends.
    #[test]
    fn every_command_reads_its_options() {
        for command in all() {
            let options: Vec<Opt> = COMMON.iter().chain(command.options).copied().collect();
            let mut names: Vec<&str> = options.iter().flat_map(|it| [it.short, it.long]).collect();
            names.sort_unstable();
            names.dedup();
            let own = options.iter().map(|it| if it.short == it.long { 1 } else { 2 }).sum::<usize>();
            assert_eq!(names.len(), own, "{}: two options have one name", command.name);

            let mut groups = Vec::new();
            let mut args = Vec::new();
            for option in &options {
                if let Need::OneOf(group) = option.need {
                    if groups.contains(&group) {
                        continue;
                    }
                    groups.push(group);
                }
                args.push(format!("--{}", option.long));
                args.extend(option.takes.needs_value().then(|| "true".to_owned()));
            }
            let given = options::parse(&options, &args).unwrap_or_else(|error| panic!("{}: {error}", command.name));
            for option in options.iter().filter(|it| !matches!(it.need, Need::OneOf(_))) {
                assert!(given.has(option.short), "{} --{}", command.name, option.long);
            }
            let is_absent = matches!(command.action, Action::Absent(_));
            let asks_by_http = command.name == "listNameservers";
            assert_eq!(
                command.action.codes().is_empty(),
                is_absent || asks_by_http,
                "{} names its requests",
                command.name
            );
        }
    }
}
