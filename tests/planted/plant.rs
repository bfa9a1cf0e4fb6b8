//! The format of `bugs/*.yaml`, and how a bug gets into the text of a source file.

use aho_corasick::AhoCorasick;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The environment variable that names the bug to switch on. The servers that a test starts inherit it.
pub const SWITCH: &str = "BATON_PLANTED_BUG";

/// The text of each file that may get bugs, by its path in the workspace.
pub type Sources = BTreeMap<PathBuf, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bug {
    pub name: String,
    pub what: String,
    /// The test that has to fail, as `cargo test` prints its name.
    pub test: String,
    edits: Vec<Edit>,
}

/// Replaces the expression `sound` by `faulty`, which has the same type.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    /// The end of a path, for a quote that several files have. Without it, the edit follows code that moves.
    file: Option<PathBuf>,
    /// Text that occurs once in the source. The edit replaces the first `sound` behind it. Without it, `sound` has to
    /// occur once.
    after: Option<String>,
    sound: String,
    faulty: String,
}

impl Edit {
    fn anchor(&self) -> &String {
        self.after.as_ref().unwrap_or(&self.sound)
    }

    fn find(&self, text: &str) -> Result<Range<usize>, String> {
        let anchor = self.anchor();
        let found: Vec<usize> = text.match_indices(anchor).map(|it| it.0).collect();
        let [at] = found[..] else { return Err(format!("`{anchor}` occurs {} times, want once", found.len())) };
        let from = at + self.after.as_ref().map_or(0, String::len);
        let behind = text[from..].find(&self.sound).ok_or_else(|| format!("no `{}` behind `{anchor}`", self.sound))?;
        Ok(from + behind..from + behind + self.sound.len())
    }
}

/// Returns each file that has bugs, with all of them planted. Fails if an edit does not fit, or overlaps another one.
pub fn all<'a>(bugs: &[Bug], sources: &'a Sources) -> Result<BTreeMap<&'a Path, String>, String> {
    let edits: Vec<(&str, &Edit)> = bugs.iter().flat_map(|bug| bug.edits.iter().map(|it| (&*bug.name, it))).collect();
    let anchors = AhoCorasick::new(edits.iter().map(|(_, edit)| edit.anchor())).map_err(|error| error.to_string())?;
    let mut files_of = vec![BTreeSet::<&Path>::new(); edits.len()];
    for (file, text) in sources {
        anchors.find_overlapping_iter(text).for_each(|found| _ = files_of[found.pattern()].insert(file));
    }
    let (mut by_file, mut misfits) = (BTreeMap::<&Path, Vec<(&str, &Edit)>>::new(), Vec::new());
    for ((name, edit), mut files) in edits.into_iter().zip(files_of) {
        files.retain(|file| edit.file.as_ref().is_none_or(|end| file.ends_with(end)));
        match Vec::from_iter(files)[..] {
            [file] => by_file.entry(file).or_default().push((name, edit)),
            ref files => misfits.push(format!("{name}: `{}` is in {files:?}, want one file", edit.anchor())),
        }
    }
    let mut planted = BTreeMap::new();
    for (file, edits) in by_file {
        match in_text(&sources[file], &edits) {
            Ok(text) => _ = planted.insert(file, text),
            Err(why) => misfits.push(format!("{}: {why}", file.display())),
        }
    }
    if misfits.is_empty() { Ok(planted) } else { Err(misfits.join("\n")) }
}

fn in_text(text: &str, edits: &[(&str, &Edit)]) -> Result<String, String> {
    let mut places = Vec::new();
    for (name, edit) in edits {
        places.push((edit.find(text).map_err(|why| format!("{name}: {why}"))?, name, edit));
    }
    places.sort_by_key(|it| it.0.start);
    let (mut planted, mut at) = (String::new(), 0);
    for (place, name, Edit { sound, faulty, .. }) in places {
        planted += text.get(at..place.start).ok_or_else(|| format!("{name} overlaps another bug"))?;
        let is_on = format!("std::env::var_os({SWITCH:?}).is_some_and(|it| it == {name:?})");
        planted += &format!("(if {is_on} {{ {faulty} }} else {{ {sound} }})");
        at = place.end;
    }
    Ok(planted + &text[at..])
}

#[test]
fn an_edit_has_to_name_one_place() {
    let edit = |after: Option<&str>| Edit {
        file: None,
        after: after.map(str::to_owned),
        sound: "a < b".to_owned(),
        faulty: "true".to_owned(),
    };
    let text = "fn one() { a < b } fn two() { a < b }";
    assert_eq!(edit(None).find(text), Err("`a < b` occurs 2 times, want once".to_owned()));
    let second = edit(Some("fn two"));
    let planted = in_text(text, &[("Bug", &second)]).unwrap();
    assert!(
        planted.starts_with("fn one() { a < b } fn two() { (if ") && planted.ends_with("{ true } else { a < b }) }")
    );
    assert_eq!(in_text(text, &[("Bug", &second), ("Other", &second)]), Err("Other overlaps another bug".to_owned()));
}

#[test]
fn a_quote_is_looked_up_in_all_files_unless_its_edit_names_one() {
    let sources =
        Sources::from([("a/one.rs", "a < b; c < d"), ("a/two.rs", "a < b")].map(|(f, it)| (f.into(), it.into())));
    let files = |edit: &str| {
        let bug = serde_saphyr::from_str(&format!("{{name: Bug, what: x, test: x, edits: [{{{edit}, faulty: x}}]}}"));
        all(&[bug.unwrap()], &sources).map(|planted| Vec::from_iter(planted.into_keys()))
    };
    assert_eq!(files("sound: c < d"), Ok(vec![Path::new("a/one.rs")]));
    assert_eq!(files("sound: a < b, file: two.rs"), Ok(vec![Path::new("a/two.rs")]));
    assert_eq!(files("sound: a < b").unwrap_err(), r#"Bug: `a < b` is in ["a/one.rs", "a/two.rs"], want one file"#);
}
