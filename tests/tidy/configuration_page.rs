//! Checks docs/CONFIGURATION.md. The page has a line for each key, made from the code that reads the keys.
//!
//! | column | comes from |
//! |---|---|
//! | Meaning | the doc comment of the key's field; headings are its `// # Heading` comments |
//! | Default | `Config::default()` and the doc comment's `Unit: ms.`; of an unset key its comment's `Default: words.` |
//! | Allowed | what the server says when it refuses a value |
//! | Live | `Config::is_read_anew` |
//! | RocketMQ | the defaults in `baton::ignored_keys`; if the meaning differs, the comment's `RocketMQ: words.` |

mod fields;
mod servers;

use crate::{assert_none, read, root};
use baton::ignored_keys::{self, Effect};
use fields::Field;
use node::properties::{Origin, UnknownKey};
use servers::Server;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The text above this line is written by hand.
const GENERATED: &str = "<!-- From here on the page is made from the code. After a change of a key write it anew: \
    UPDATE_GOLDENFILES=1 cargo test -p baton-tests --test tidy -->\n";

#[test]
fn the_configuration_page_is_what_the_code_says() {
    let path = root().join("docs/CONFIGURATION.md");
    let page = read(&path);
    let (by_hand, _) = page.split_once(GENERATED).expect("docs/CONFIGURATION.md has the line GENERATED");
    let wanted = format!("{by_hand}{GENERATED}{}", generated());
    if std::env::var("UPDATE_GOLDENFILES").is_ok_and(|it| it == "1") {
        return std::fs::write(path, wanted).expect("docs/CONFIGURATION.md is written");
    }
    let differing = wanted.lines().filter(|line| !page.lines().any(|it| it == *line)).map(str::to_owned).collect();
    assert_none(differing);
    assert_eq!(
        page, wanted,
        "docs/CONFIGURATION.md has other lines than the code: UPDATE_GOLDENFILES=1 writes it anew"
    );
}

#[test]
fn every_key_says_what_the_code_cannot() {
    let mut findings = Vec::new();
    for server in Server::all() {
        for (key, default) in &server.defaults {
            let Some(field) = server.fields().into_iter().find(|it| it.key == *key) else {
                findings.push(format!("{}: `{key}` has no doc comment", server.name));
                continue;
            };
            if fields::is_unset(default) && field.default.is_none() && !default.is_number() {
                findings.push(format!("{}: `{key}` is unset: say what that means, `Default: none.`", server.name));
            }
            let is_measure = ["Interval", "Timeout", "Mills", "Millis", "Period", "Seconds", "Bytes", "Size"];
            if default.is_number() && field.unit.is_none() && is_measure.iter().any(|it| key.ends_with(it)) {
                findings.push(format!("{}: `{key}` has no unit: end its doc comment with `Unit: ms.`", server.name));
            }
        }
    }
    assert_none(findings);
}

fn generated() -> String {
    let servers = Server::all();
    let mut page = String::new();
    for server in &servers {
        let _ = write!(page, "\n## {}\n", server.name);
        write_tables(&mut page, &server.own, &[server]);
    }
    page += "\n## Keys of several servers\n";
    for fields in fields::shared() {
        let readers = servers.iter().filter(|it| it.defaults.contains_key(&fields[0].key)).collect::<Vec<_>>();
        write_tables(&mut page, &fields, &readers);
    }
    page + &without_effect()
}

/// Writes a table for each heading. `readers`: the servers that have these keys.
fn write_tables(page: &mut String, fields: &[Field], readers: &[&Server]) {
    let server = readers.first().expect("a key belongs to a server");
    let has_live = fields.iter().any(|it| (server.is_live)(&it.key));
    let mut heading = "";
    for field in fields {
        if field.heading != heading {
            heading = &field.heading;
            let _ = write!(page, "\n### {heading}\n\n");
            if readers.len() > 1 {
                let names = readers.iter().map(|it| it.name).collect::<Vec<_>>().join(", ");
                let _ = write!(page, "Read by {names}.\n\n");
            }
            let (live, rule) = if has_live { (" Live |", "---|") } else { ("", "") };
            let _ =
                write!(page, "| Key | Default | Allowed | Meaning |{live} RocketMQ |\n|---|---|---|---|{rule}---|\n");
        }
        let live = match (has_live, (server.is_live)(&field.key)) {
            (false, _) => "",
            (true, true) => " yes |",
            (true, false) => " |",
        };
        let (default, allowed) = (server.default(field), server.allowed(field));
        let cells = [format!("`{}`", field.key), default, allowed, field.meaning.clone()].map(|it| cell(&it));
        let row = format!("| {} |{live} {} |\n", cells.join(" | "), cell(&server.rocketmq(field)));
        *page += &row.replace("|  |", "| |");
    }
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

/// Returns the keys of RocketMQ about which a server warns, grouped by the reason that it gives.
fn without_effect() -> String {
    let mut rows: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for server in Server::all() {
        for (key, _) in ignored_keys::rocketmq(server.program).filter(|it| !server.defaults.contains_key(it.0)) {
            let given = UnknownKey { origin: Origin::CommandLine, key: key.into(), value: "set".into(), nearest: None };
            if let Some(Effect::Differs(reason)) = ignored_keys::effect(server.program, &given) {
                rows.entry(reason).or_default().push(key);
            }
        }
    }
    let mut text = "\n## Keys of RocketMQ without effect\n\n| Keys | Why |\n|---|---|\n".to_owned();
    for (reason, keys) in rows {
        let _ = writeln!(text, "| `{}` | {} |", keys.join("`, `"), cell(reason));
    }
    text
}
