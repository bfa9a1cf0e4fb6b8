//! Help texts in RocketMQ's layout, which is that of commons-cli's `HelpFormatter` with 110 columns.

use super::options::{COMMON, Need, Opt};

const WIDTH: usize = 110;
/// Baton's options for every command. They stand between `mqadmin` and the command.
pub const BEFORE_COMMANDS: &str = "
Options of Baton, before the command:
   --requests                          Print each request that is sent, with its code and server, on stderr
   --sign-for-brokers                  Sign requests to brokers, even if they do not prove who they are
   --tls                               Connect with TLS, and trust the system's authorities
   --tls-config <file>                 Connect with TLS and the tls.client keys in this file
";
/// Blanks to the left of each option in the list.
const LEFT_PAD: usize = 1;
/// Blanks between the longest option and the descriptions.
const GAP: usize = 3;

/// Whether the option is one of [`BEFORE_COMMANDS`].
pub fn goes_before_commands(option: &str) -> bool {
    BEFORE_COMMANDS.lines().any(|it| it.split_whitespace().next() == Some(option))
}

/// Returns the text of `mqadmin` without arguments. `themes` has the name and the description of each command.
pub fn overview<'a>(themes: impl IntoIterator<Item = (&'a str, Vec<(&'a str, &'a str)>)>) -> String {
    let mut out = String::from("The most commonly used mqadmin commands are:\n");
    for (title, commands) in themes {
        out += &format!("\n{title}:\n");
        for (name, about) in commands {
            out += &format!("   {name:<35} {about}\n");
        }
    }
    out + BEFORE_COMMANDS + "\nSee 'mqadmin help <command>' for more information on a specific command.\n"
}

/// Returns the text of `mqadmin help <command>`.
pub fn of_command(name: &str, options: &[Opt]) -> String {
    let mut all: Vec<Opt> = options.iter().chain(&COMMON).copied().collect();
    all.sort_by_key(|it| it.short.to_lowercase());
    let usage = format!("usage: mqadmin {name} {}", usage(&all));
    wrapped(&usage, "usage: ".len()) + &list(&all)
}

fn usage(sorted: &[Opt]) -> String {
    let mut parts = Vec::new();
    let mut shown = Vec::new();
    for opt in sorted {
        match opt.need {
            Need::Required => parts.push(form(opt)),
            Need::Optional | Need::Default(_) => parts.push(format!("[{}]", form(opt))),
            Need::OneOf(group) if shown.contains(&group) => {}
            Need::OneOf(group) => {
                shown.push(group);
                let members = sorted.iter().filter(|it| it.need == opt.need);
                // commons-cli ends a group with a blank, and then adds another one between two parts.
                parts.push(members.map(form).collect::<Vec<_>>().join(" | ") + " ");
            }
        }
    }
    parts.join(" ")
}

fn form(opt: &Opt) -> String {
    let dashes = if has_short(opt) { "-" } else { "--" };
    let value = if opt.takes.needs_value() { " <arg>" } else { "" };
    format!("{dashes}{}{value}", opt.short)
}

fn has_short(opt: &Opt) -> bool {
    opt.short != opt.long
}

fn list(sorted: &[Opt]) -> String {
    let left = |opt: &Opt| {
        let value = if opt.takes.needs_value() { " <arg>" } else { "" };
        let short = if has_short(opt) { format!("-{},", opt.short) } else { "   ".to_owned() };
        format!("{:LEFT_PAD$}{short}--{}{value}", "", opt.long)
    };
    let column = sorted.iter().map(|it| left(it).len()).max().unwrap_or(0) + GAP;
    let line = |opt: &Opt| wrapped(&format!("{:<column$}{}", left(opt), opt.about), column);
    sorted.iter().map(line).collect()
}

/// Breaks lines at the last blank before the width. Continuation lines begin with `indent` blanks.
fn wrapped(text: &str, indent: usize) -> String {
    let mut out = String::new();
    let mut rest = text.to_owned();
    while rest.len() > WIDTH {
        let at = match rest[..=WIDTH].rfind(' ') {
            Some(at) if at > indent => at,
            _ => WIDTH,
        };
        out += rest[..at].trim_end();
        out.push('\n');
        rest = format!("{:indent$}{}", "", rest[at..].trim_start());
    }
    out + rest.trim_end() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn help_looks_like_rocketmqs() {
        let options = [
            Opt::value("b", "brokerAddr", "create topic to which broker").one_of_group(),
            Opt::value("c", "clusterName", "create topic to which cluster").one_of_group(),
            Opt::value("t", "topic", "topic name").required(),
            Opt::flag("l", "list", "Use list format to print data"),
        ];
        expect![[r"
            usage: mqadmin updateTopic -b <arg> | -c <arg>  [-h] [-l] [-n <arg>] -t <arg>
             -b,--brokerAddr <arg>    create topic to which broker
             -c,--clusterName <arg>   create topic to which cluster
             -h,--help                Print help
             -l,--list                Use list format to print data
             -n,--namesrvAddr <arg>   Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'
             -t,--topic <arg>         topic name
        "]]
        .assert_eq(&of_command("updateTopic", &options));
    }

    #[test]
    fn long_usage_is_wrapped_under_its_start() {
        let text = wrapped(&format!("usage: {}", "[-a <arg>] ".repeat(12)), 7);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert!(lines.iter().all(|it| it.len() <= WIDTH), "{text}");
        assert!(lines[1].starts_with("       <arg>] [-a"), "{text}");
    }

    #[test]
    fn the_overview_lists_commands() {
        expect![[r"
            The most commonly used mqadmin commands are:

            Brokers:
               clusterList                         List cluster infos.

            Options of Baton, before the command:
               --requests                          Print each request that is sent, with its code and server, on stderr
               --sign-for-brokers                  Sign requests to brokers, even if they do not prove who they are
               --tls                               Connect with TLS, and trust the system's authorities
               --tls-config <file>                 Connect with TLS and the tls.client keys in this file

            See 'mqadmin help <command>' for more information on a specific command.
        "]]
        .assert_eq(&overview([("Brokers", vec![("clusterList", "List cluster infos.")])]));
    }
}
