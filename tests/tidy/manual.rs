//! Checks that the manual agrees with itself and with the examples: contents, figures, translations and code.

use crate::{assert_none, files, name, read, root};
use std::collections::BTreeSet;

const TRANSLATED: [&str; 2] = ["README", "docs/TUTORIAL"];

fn page(path: &str) -> String {
    read(&root().join(path))
}

/// Returns the language and the text of each code block.
fn code_blocks(page: &str) -> Vec<(&str, &str)> {
    page.split("\n```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap_or((block, ""))).collect()
}

/// Returns the numbers of a text that have two digits or more, such as `36` and `21,911`.
fn figures(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_digit() && !",.".contains(letter));
    words.map(|word| word.trim_matches([',', '.'])).filter(|word| word.len() > 1).collect()
}

#[test]
fn the_book_has_every_page() {
    let contents = page("docs/SUMMARY.md");
    let pages = files(&root().join("docs"), ".md").into_iter().map(|path| name(&path));
    let missing = pages.filter(|path| !contents.contains(&format!("]({})", path.trim_start_matches("docs/"))));
    assert_none(missing.filter(|path| path != "docs/SUMMARY.md").map(|path| format!("SUMMARY lacks {path}")).collect());
}

#[test]
fn the_readme_has_the_figures_of_the_benchmarks() {
    let readme = page("README.md");
    let benchmarks = page("docs/BENCHMARKS.md");
    let is_measured = |section: &&str| section.starts_with("Figures") || section.starts_with("Compared with");
    let claims: String = readme.split("\n## ").filter(is_measured).collect();
    let claimed = figures(&claims);
    let headlines: String = benchmarks.split("**").skip(1).step_by(2).flat_map(|bold| [bold, " "]).collect();
    assert!(!figures(&headlines).is_empty(), "BENCHMARKS has the README's figures in bold");
    let unmeasured: Vec<_> = claimed.difference(&figures(&benchmarks)).copied().collect();
    assert!(unmeasured.is_empty(), "the README has figures that BENCHMARKS lacks: {unmeasured:?}");
    let unclaimed: Vec<_> = figures(&headlines).difference(&claimed).copied().collect();
    assert!(unclaimed.is_empty(), "BENCHMARKS has figures in bold that the README lacks: {unclaimed:?}");
}

#[test]
fn translations_have_the_commands_and_figures_of_their_originals() {
    let commands = |page: &str| -> Vec<String> {
        let lines = code_blocks(page).into_iter().flat_map(|(_, text)| text.lines());
        // Comments are translated.
        lines.map(|line| line.split_once("  # ").map_or(line, |(command, _)| command).to_owned()).collect()
    };
    for path in TRANSLATED {
        let english = page(&format!("{path}.md"));
        let chinese = page(&format!("{path}.zh-CN.md"));
        assert!(chinese.contains("model-translated"), "{path}");
        assert!(!commands(&english).is_empty(), "{path}");
        assert_eq!(commands(&chinese), commands(&english), "{path}");
        assert_eq!(figures(&chinese), figures(&english), "{path}");
    }
}

/// Tests run the examples, so code that comes from them works.
#[test]
fn the_code_for_developers_comes_from_the_examples() {
    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let sources = [".java", ".py", ".xml", ".properties"].map(|ending| files(&root().join("examples"), ending));
    let examples: Vec<String> = sources.concat().iter().map(|path| unindented(&read(path))).collect();
    let mut findings = Vec::new();
    for title in ["TUTORIAL", "SEND", "CONSUME", "RETRIES", "ORDER", "DELAYS", "TRANSACTIONS", "SPRING", "TESTING"] {
        let text = page(&format!("docs/{title}.md"));
        let mut code = code_blocks(&text);
        code.retain(|(language, _)| !["", "text"].contains(language));
        assert!(!code.is_empty(), "docs/{title}.md shows code");
        code.retain(|(_, lines)| !examples.iter().any(|example| example.contains(&unindented(lines))));
        findings.extend(code.iter().map(|(_, lines)| format!("docs/{title}.md: no example has this code:\n{lines}")));
    }
    assert_none(findings);
}
