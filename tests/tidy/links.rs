//! Checks that links in the documents lead to existing files, and that tests named as proof exist.

use crate::{assert_none, files, name, read, root};
use std::collections::BTreeSet;
use std::path::Path;

/// In this page a test proves every statement. So a link to a Rust file names a function in it.
const PROVEN: &str = "tests/SCENARIOS.md";

#[test]
fn links_in_documents_lead_somewhere() {
    let dead = files(root(), ".md").into_iter().flat_map(|page| {
        let of_page = links(&read(&page)).into_iter().filter(|it| !it.1.contains("://") && !it.1.starts_with('#'));
        let dead = of_page.filter(|it| !target(&page, &it.1).exists());
        dead.map(|it| format!("{}: [{}]({}) leads nowhere", name(&page), it.0, it.1)).collect::<Vec<_>>()
    });
    assert_none(dead.collect());
}

#[test]
fn links_to_headings_find_them() {
    let dead = files(root(), ".md").into_iter().flat_map(|page| {
        let links = links(&read(&page)).into_iter().filter(|it| !it.1.contains("://"));
        let dead = links.filter(|(_, link)| {
            let Some((file, anchor)) = link.split_once('#') else { return false };
            let to = if file.is_empty() { page.clone() } else { target(&page, link) };
            // The test above finds pages that do not exist.
            let is_page = to.is_file() && to.extension().is_some_and(|it| it == "md");
            is_page && !anchors(&read(&to)).contains(anchor)
        });
        dead.map(|it| format!("{}: no heading for [{}]({})", name(&page), it.0, it.1)).collect::<Vec<_>>()
    });
    assert_none(dead.collect());
}

#[test]
fn every_page_is_reached_from_the_readme() {
    let whole = |it: &Path| it.canonicalize().ok().filter(|it| it.extension().is_some_and(|it| it == "md"));
    let (mut reached, mut next) = (BTreeSet::new(), vec![whole(&root().join("README.md")).expect("README.md")]);
    while let Some(page) = next.pop() {
        if reached.insert(page.clone()) {
            next.extend(links(&read(&page)).iter().filter_map(|it| whole(&target(&page, &it.1))));
        }
    }
    let all = files(&root().join("docs"), ".md").into_iter();
    let lost = all.filter(|it| !whole(it).is_some_and(|it| reached.contains(&it)));
    assert_none(lost.map(|it| format!("{}: no link leads there from README.md", name(&it))).collect());
}

/// Error texts name procedures as "`Heading` in docs/PAGE.md".
#[test]
fn procedures_that_errors_name_exist() {
    let (mut findings, mut named) = (Vec::new(), 0);
    for path in files(root(), ".rs").into_iter().filter(|it| !it.starts_with(root().join("tests"))) {
        // A string continues behind a backslash, without the indentation of its next line.
        let text: String = read(&path).split("\\\n").map(str::trim_start).collect();
        for (at, mark) in text.match_indices("` in docs/") {
            let heading = text[..at].rsplit('`').next().unwrap_or_default();
            let page = text[at + mark.len()..].split(".md").next().unwrap_or_default();
            let page_text = read(&root().join(format!("docs/{page}.md")));
            let is_command = heading.starts_with("mq") && page_text.contains(heading);
            if !is_command
                && ![format!("# {heading}\n"), format!("**{heading}")].iter().any(|it| page_text.contains(it))
            {
                findings.push(format!("{}: docs/{page}.md has no `{heading}`", name(&path)));
            }
            named += 1;
        }
    }
    assert!(named > 0, "errors name their procedures in another way now");
    assert_none(findings);
}

#[test]
fn every_test_that_is_named_as_proof_exists() {
    let mut findings = Vec::new();
    let page = root().join(PROVEN);
    let all = links(&read(&page));
    assert!(all.len() > 10, "{PROVEN} names tests");
    for (text, link) in all.iter().filter(|it| it.1.ends_with(".rs")) {
        let test = text.trim_matches('`');
        // With the parenthesis, the beginning of a longer name does not count.
        if !read(&target(&page, link)).contains(&format!("fn {test}(")) {
            findings.push(format!("{PROVEN}: there is no `{test}` in {link}"));
        }
    }
    assert_none(findings);
}

#[test]
fn every_scenario_and_every_guarantee_has_its_line() {
    let text = read(&root().join(PROVEN));
    let guarantees = read(&root().join("docs/GUARANTEES.md")).lines().filter(|it| it.starts_with("| G")).count();
    assert!(guarantees > 10, "docs/GUARANTEES.md numbers its lines");
    let counts = [('C', 6), ('D', 9), ('E', 11), ('F', 8), ('G', guarantees)];
    let all = counts.iter().flat_map(|(letter, count)| (1..=*count).map(move |i| format!("{letter}{i}")));
    let row = |it: &String| text.lines().any(|line| line.starts_with(&format!("| {it} |")) && line.contains("]("));
    assert_none(all.filter(|it| !row(it)).map(|it| format!("{PROVEN} has no line {it}")).collect());
}

/// Returns the anchors that GitHub gives the headings of a page. Equal headings are numbered.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut in_code = false;
    for line in text.lines() {
        in_code ^= line.trim_start().starts_with("```");
        let Some((_, heading)) = line.split_once("# ").filter(|it| !in_code && it.0.chars().all(|it| it == '#')) else {
            continue;
        };
        let heading = heading.trim().to_lowercase();
        let kept = heading.chars().filter(|it| it.is_alphanumeric() || " -_".contains(*it));
        let anchor = kept.collect::<String>().replace(' ', "-");
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.clone()).chain(numbered).find(|it| !found.contains(it));
        found.extend(free);
    }
    found
}

fn target(page: &Path, link: &str) -> std::path::PathBuf {
    let file = link.split('#').next().unwrap_or_default();
    page.parent().expect("a page is in a folder").join(file)
}

/// Returns `(text, target)` of each `[text](target)` outside code blocks.
fn links(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut in_code = false;
    for line in text.lines() {
        in_code ^= line.trim_start().starts_with("```");
        let mut rest = line;
        while let (false, Some(at)) = (in_code, rest.find("](")) {
            let text = rest[..at].rsplit('[').next().unwrap_or_default();
            let after = &rest[at + 2..];
            let end = after.find(')').unwrap_or(after.len());
            found.push((text.to_owned(), after[..end].to_owned()));
            rest = &after[end..];
        }
    }
    found
}

#[test]
fn links_are_found_in_text_and_not_in_code() {
    let text = "see [a](b.md) and [`c`](../d.rs)\n```\n[e](f)\n```\n";
    let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
    assert_eq!(links(text), [pair("a", "b.md"), pair("`c`", "../d.rs")]);
}

#[test]
fn headings_have_githubs_anchors() {
    let text = "# S10: planned changes\n## `a_b` of RocketMQ's\n## Aliases\n## Aliases\n```\n# comment\n```\n";
    let want = ["s10-planned-changes", "a_b-of-rocketmqs", "aliases", "aliases-1"];
    assert_eq!(anchors(text), want.map(str::to_owned).into());
}
