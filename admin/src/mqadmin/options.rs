//! Reads the options of one mqadmin command as RocketMQ does (Apache commons-cli's `DefaultParser`).
//!
//! Scripts written for RocketMQ must work unchanged. So all its forms are allowed: `-t X`, `-tX`, `-t=X`, `--topic X`,
//! `--topic=X`, `-topic X`, unambiguous beginnings of a long name, and short names with two letters (`-bn`). clap does
//! not support the forms with one dash.
//!
//! RocketMQ's tool drops stray words and repeated options, and reads a mistyped `true` as `false`. These are refused.

use crate::instant;
use crate::profile::Profile;
use jiff::tz::TimeZone;
use node::properties::nearest;
use std::collections::BTreeMap;

/// Whether an option takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    Value,
    /// `true` or `false`, in any case.
    Boolean,
    /// The option is a flag. `true` may follow it, and `false` leaves it out.
    Nothing,
    /// The option is a flag behind which scripts for RocketMQ write a word without effect.
    IgnoredWord,
}

impl Takes {
    pub fn needs_value(self) -> bool {
        matches!(self, Takes::Value | Takes::Boolean)
    }
}

/// Whether a command works without an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Optional,
    /// Without the option this value counts.
    Default(&'static str),
    Required,
    /// Exactly one option of this group must be given.
    OneOf(Group),
}

/// A group of options of one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Broker or cluster.
    Target,
    /// What is to be changed.
    Value,
}

/// One option of a command.
#[derive(Clone, Copy, Debug)]
pub struct Opt {
    /// An option without a short name has its long name here.
    pub short: &'static str,
    pub long: &'static str,
    pub takes: Takes,
    pub need: Need,
    pub about: &'static str,
}

impl Opt {
    pub const fn value(short: &'static str, long: &'static str, about: &'static str) -> Opt {
        Opt { short, long, takes: Takes::Value, need: Need::Optional, about }
    }

    pub const fn flag(short: &'static str, long: &'static str, about: &'static str) -> Opt {
        Opt { short, long, takes: Takes::Nothing, need: Need::Optional, about }
    }

    pub const fn boolean(short: &'static str, long: &'static str, about: &'static str) -> Opt {
        Opt { short, long, takes: Takes::Boolean, need: Need::Optional, about }
    }

    pub const fn ignoring_a_word(self) -> Opt {
        Opt { takes: Takes::IgnoredWord, ..self }
    }

    pub const fn required(self) -> Opt {
        Opt { need: Need::Required, ..self }
    }

    pub const fn or(self, default: &'static str) -> Opt {
        Opt { need: Need::Default(default), ..self }
    }

    fn default(&self) -> Option<&'static str> {
        match self.need {
            Need::Default(value) => Some(value),
            _ => None,
        }
    }

    pub const fn one_of_group(self) -> Opt {
        Opt { need: Need::OneOf(Group::Target), ..self }
    }

    pub const fn one_of_values(self) -> Opt {
        Opt { need: Need::OneOf(Group::Value), ..self }
    }
}

/// Options that every command has.
pub const COMMON: [Opt; 2] = [
    Opt::flag("h", "help", "Print help"),
    Opt::value("n", "namesrvAddr", "Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'"),
];

/// The options that the user has given, by their short names. Values are trimmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Given(BTreeMap<&'static str, String>);

impl Given {
    pub fn has(&self, short: &str) -> bool {
        self.0.contains_key(short)
    }

    pub fn get(&self, short: &str) -> Option<&str> {
        self.0.get(short).map(String::as_str)
    }

    /// Returns the value of a required option. [`parse`] has checked that it is there.
    pub fn required(&self, short: &str) -> &str {
        self.get(short).unwrap_or_default()
    }

    /// Returns the value of an option that RocketMQ's help calls optional although the command does not work without.
    pub fn needed(&self, short: &str) -> Result<&str, UsageError> {
        self.get(short).ok_or_else(|| UsageError::MissingRequired(vec![short.to_owned()]))
    }

    /// Returns the value as a number or another type. `want` describes the expected value in the error.
    pub fn parse<T: std::str::FromStr>(
        &self,
        short: &'static str,
        want: &'static str,
    ) -> Result<Option<T>, UsageError> {
        let Some(text) = self.get(short) else { return Ok(None) };
        let ill_typed = |_| UsageError::IllTyped { option: short, value: text.to_owned(), want };
        text.parse().map(Some).map_err(ill_typed)
    }

    /// Returns a time in milliseconds since 1970. One that names no zone is in that of this machine.
    pub fn time(&self, short: &'static str) -> Result<Option<i64>, UsageError> {
        let Some(text) = self.get(short) else { return Ok(None) };
        let ill_typed = || UsageError::IllTyped { option: short, value: text.to_owned(), want: instant::FORMS };
        instant::parse(text, &TimeZone::system()).map(Some).ok_or_else(ill_typed)
    }

    /// Returns the value of an [`Opt::boolean`].
    pub fn boolean(&self, short: &str) -> Option<bool> {
        self.get(short).and_then(boolean)
    }

    pub fn is_true(&self, short: &str) -> bool {
        self.boolean(short) == Some(true)
    }
}

fn boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// An error in the command line. The texts about options begin as those of commons-cli.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UsageError {
    #[error("The sub command {name} not exist; `mqadmin help` lists all{}", did_you_mean(.like))]
    UnknownCommand { name: String, like: Option<String> },
    #[error("Unrecognized option: {token}{}", did_you_mean(.like))]
    Unrecognized { token: String, like: Option<String> },
    #[error("Ambiguous option: '{given}'  (could be: {candidates})")]
    Ambiguous { given: String, candidates: String },
    #[error("Missing argument for option: {0}")]
    MissingArgument(&'static str),
    #[error("Missing required option{}: {}", if .0.len() == 1 { "" } else { "s" }, .0.join(", "))]
    MissingRequired(Vec<String>),
    #[error("The option '{second}' was specified but an option from this group has already been selected: '{first}'")]
    BothOfGroup { first: &'static str, second: &'static str },
    #[error("`{0}` belongs to no option; write a value with blanks in quotes, and a list as 'a;b'")]
    Stray(String),
    #[error("option -{0} is given twice, with different values; run the command once for each")]
    Repeated(&'static str),
    #[error("option -{option} is `{value}`: want {want}")]
    IllTyped { option: &'static str, value: String, want: &'static str },
    /// Options that do not fit together, or a value that no server would accept.
    #[error("{0}")]
    Refused(String),
}

/// A [`UsageError`] with a text of its own.
pub fn refused(why: impl Into<String>) -> UsageError {
    UsageError::Refused(why.into())
}

fn did_you_mean(like: &Option<String>) -> String {
    like.as_ref().map(|it| format!(". Did you mean {it}?")).unwrap_or_default()
}

/// Reads `args`, which do not include the command's name. With `-h` no other option is required.
pub fn parse_with(options: &[Opt], args: &[String], profile: &Profile) -> Result<Given, UsageError> {
    let mut given = Given::default();
    let mut rest = args.iter().peekable();
    while let Some(token) = rest.next() {
        // A script's empty variable in quotes gives an empty word.
        if token.trim().is_empty() || token == "--" {
            continue;
        }
        if !is_option(token) {
            return Err(UsageError::Stray(token.clone()));
        }
        let (opt, inline) = find(options, token)?;
        let value = match (opt.takes, inline) {
            (Takes::Nothing, _) => match rest.next_if(|it| boolean(it).is_some()) {
                Some(word) if boolean(word) == Some(false) => continue,
                _ => String::new(),
            },
            (Takes::IgnoredWord, _) => {
                rest.next_if(|it| !is_option(it));
                String::new()
            }
            (_, Some(value)) => value,
            (_, None) => {
                rest.next_if(|it| !names_an_option(options, it)).ok_or(UsageError::MissingArgument(opt.short))?.clone()
            }
        };
        add(&mut given, opt, unquote(&value).trim())?;
    }
    for (option, default) in options.iter().filter_map(|it| Some((it.short, it.default()?))) {
        given.0.entry(option).or_insert_with(|| default.to_owned());
    }
    // Other nameservers are another cluster's, which must not get this one's controllers.
    let is_profiles_cluster = profile.has_nameservers(given.get("n"));
    for option in options.iter().filter(|_| is_profiles_cluster) {
        given.0.extend(of_profile(option, options, &given, profile).map(|value| (option.short, value.to_owned())));
    }
    if !given.has("h") {
        check_needs(options, &given)?;
    }
    Ok(given)
}

#[cfg(test)]
pub fn parse(options: &[Opt], args: &[String]) -> Result<Given, UsageError> {
    parse_with(options, args, &Profile::default())
}

/// The profile names the controllers, and the cluster unless the command line chooses brokers in another way.
fn of_profile<'a>(option: &Opt, options: &[Opt], given: &Given, profile: &'a Profile) -> Option<&'a str> {
    let chooses_brokers = |other: &Opt| other.long == "brokerAddr" || other.need == Need::OneOf(Group::Target);
    match option.long {
        _ if given.has(option.short) => None,
        // A forgotten `-b` must not give all brokers a setting that was meant for one.
        "clusterName" if options.iter().any(|it| it.long == "updateAllBroker") => None,
        "controllerAddress" => profile.controller_addr.as_deref(),
        "clusterName" if options.iter().any(|it| chooses_brokers(it) && given.has(it.short)) => None,
        "clusterName" if option.need == Need::Required || options.iter().any(chooses_brokers) => {
            profile.cluster_name.as_deref()
        }
        _ => None,
    }
}

fn add(given: &mut Given, opt: Opt, value: &str) -> Result<(), UsageError> {
    if opt.takes == Takes::Boolean && boolean(value).is_none() {
        return Err(UsageError::IllTyped { option: opt.short, value: value.to_owned(), want: "true or false" });
    }
    match given.0.insert(opt.short, value.to_owned()) {
        Some(earlier) if earlier != value => Err(UsageError::Repeated(opt.short)),
        _ => Ok(()),
    }
}

fn is_option(token: &str) -> bool {
    token.len() > 1 && token.starts_with('-') && token != "--"
}

/// A word after an option is its value unless it is an option of this command. So `-o -1` works.
fn names_an_option(options: &[Opt], token: &str) -> bool {
    is_option(token) && token.parse::<f64>().is_err() && find(options, token).is_ok()
}

/// Returns the option that a token names, and the value if it is in the same token. The beginning of a long name is
/// enough if no other long name begins so.
fn find(options: &[Opt], token: &str) -> Result<(Opt, Option<String>), UsageError> {
    let double = token.starts_with("--");
    let text = token.trim_start_matches('-');
    let (name, inline) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, None),
    };
    let unrecognized = || {
        let like = nearest(name, options.iter().map(|it| it.long)).map(|it| format!("--{it}"));
        UsageError::Unrecognized { token: token.to_owned(), like }
    };
    if !double && let Some(opt) = options.iter().find(|it| it.short == name) {
        return accept(*opt, inline).ok_or_else(unrecognized);
    }
    let named: Vec<&Opt> = match options.iter().find(|it| it.long == name) {
        Some(exact) => vec![exact],
        None => options.iter().filter(|it| it.long.starts_with(name)).collect(),
    };
    match named.as_slice() {
        [opt] => accept(**opt, inline).ok_or_else(unrecognized),
        [] if !double => glued(options, text).ok_or_else(unrecognized),
        [] => Err(unrecognized()),
        several => Err(UsageError::Ambiguous {
            given: token.to_owned(),
            candidates: several.iter().map(|it| format!("'{}'", it.long)).collect::<Vec<_>>().join(", "),
        }),
    }
}

/// Refuses a flag with `=value`.
fn accept(opt: Opt, inline: Option<String>) -> Option<(Opt, Option<String>)> {
    (opt.takes.needs_value() || inline.is_none()).then_some((opt, inline))
}

/// Reads `-tTopicA`: a short name followed directly by its value. The longest matching short name counts.
fn glued(options: &[Opt], text: &str) -> Option<(Opt, Option<String>)> {
    let fits = |opt: &&Opt| opt.takes.needs_value() && text.starts_with(opt.short);
    let opt = options.iter().filter(fits).max_by_key(|it| it.short.len())?;
    Some((*opt, Some(text[opt.short.len()..].to_owned())))
}

/// Removes one pair of double quotes around a value, as commons-cli does.
fn unquote(value: &str) -> &str {
    value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value)
}

fn check_needs(options: &[Opt], given: &Given) -> Result<(), UsageError> {
    let mut missing: Vec<String> = Vec::new();
    for group in [Group::Target, Group::Value] {
        let members: Vec<&Opt> = options.iter().filter(|it| it.need == Need::OneOf(group)).collect();
        let chosen: Vec<&&Opt> = members.iter().filter(|it| given.has(it.short)).collect();
        if let [first, second, ..] = chosen.as_slice() {
            return Err(UsageError::BothOfGroup { first: first.short, second: second.short });
        }
        if !members.is_empty() && chosen.is_empty() {
            let members: Vec<String> = members.iter().map(|it| format!("-{} {}", it.short, it.about)).collect();
            missing.push(format!("[{}]", members.join(", ")));
        }
    }
    let absent = options.iter().filter(|it| it.need == Need::Required && !given.has(it.short));
    missing.extend(absent.map(|it| it.short.to_owned()));
    if missing.is_empty() { Ok(()) } else { Err(UsageError::MissingRequired(missing)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    const OPTIONS: [Opt; 8] = [
        Opt::value("b", "brokerId", "id").required(),
        Opt::value("bn", "brokerName", "name"),
        Opt::value("t", "topic", "topic").required(),
        Opt::flag("l", "list", "list"),
        Opt::flag("h", "help", "Print help"),
        Opt::value("o", "offset", "offset"),
        Opt::boolean("s", "show", "show"),
        Opt::flag("c", "clusterModel", "clusters").ignoring_a_word(),
    ];

    fn check(line: &str, expect: Expect) {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let text = match parse(&OPTIONS, &args) {
            Ok(Given(map)) => map.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "),
            Err(error) => error.to_string(),
        };
        expect.assert_eq(&text);
    }

    #[test]
    fn every_form_of_an_option_is_read() {
        check("-t A -b 1 -bn x -l", expect!["b=1 bn=x l= t=A"]);
        check("--topic A --brokerId=1", expect!["b=1 t=A"]);
        check("-topic A -brokerId=2 -b2", expect!["b=2 t=A"]);
        check("-tA -b=1 -bnx", expect!["b=1 bn=x t=A"]);
        check("--top A --brokerI 1 -o -1", expect!["b=1 o=-1 t=A"]);
        check("-h", expect!["h="]);
    }

    #[test]
    fn what_cannot_be_run_is_named() {
        check("-b 1", expect!["Missing required option: t"]);
        check("", expect!["Missing required options: b, t"]);
        check("-t A -b", expect!["Missing argument for option: b"]);
        check("-t -b 1", expect!["Missing argument for option: t"]);
        check("-t A -b 1 -x", expect!["Unrecognized option: -x"]);
        check("-b 1 --topik A", expect!["Unrecognized option: --topik. Did you mean --topic?"]);
        check("-t A -b 1 --list=yes", expect!["Unrecognized option: --list=yes. Did you mean --list?"]);
        check("-t A --broker 1", expect!["Ambiguous option: '--broker'  (could be: 'brokerId', 'brokerName')"]);
    }

    #[test]
    fn no_word_is_dropped() {
        check(
            "-b 1 -t hello world",
            expect!["`world` belongs to no option; write a value with blanks in quotes, and a list as 'a;b'"],
        );
        check(
            "-t A -b 1 --topic B",
            expect!["option -t is given twice, with different values; run the command once for each"],
        );
        check("-t A -b 1 -s ture", expect!["option -s is `ture`: want true or false"]);
    }

    #[test]
    fn words_that_scripts_add_are_accepted() {
        check("-l true -t A -b 1 -s TRUE", expect!["b=1 l= s=TRUE t=A"]);
        check("-l false -t A -b 1 -b 1", expect!["b=1 t=A"]);
        check("-c DefaultCluster -t A -c -b 1", expect!["b=1 c= t=A"]);
    }

    #[test]
    fn a_group_wants_exactly_one() {
        let options =
            [Opt::value("b", "brokerAddr", "one").one_of_group(), Opt::value("c", "clusterName", "two").one_of_group()];
        let error = |line: &str| {
            let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            parse(&options, &args).unwrap_err().to_string()
        };
        expect!["Missing required option: [-b one, -c two]"].assert_eq(&error(""));
        expect!["The option 'c' was specified but an option from this group has already been selected: 'b'"]
            .assert_eq(&error("-b 1 -c 2"));
    }

    #[test]
    fn a_number_is_checked() {
        let given = parse(&[Opt::value("i", "interval", "")], &["-i".into(), "x".into()]).unwrap();
        expect!["option -i is `x`: want a number of seconds"]
            .assert_eq(&given.parse::<u64>("i", "a number of seconds").unwrap_err().to_string());
    }
}
