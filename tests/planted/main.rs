//! Plants faults that Baton once had into the code that ships, and shows that a test notices each of them.
//!
//! `bugs/*.yaml` lists the faults. `make regressions` copies the workspace and plants them all, each behind a switch.
//! It builds the copy once, and runs each bug's test with that bug switched on. `make test` only checks that the bugs
//! still fit the source. The bugs of the simulated environment are in `tests/sim/mutants.rs`.

mod plant;

use plant::{Bug, SWITCH, Sources};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// Bugs that are tried at the same time. A test that notices its bug mostly waits for a timeout.
const AT_A_TIME: usize = 3;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is in the workspace")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn bugs() -> Vec<Bug> {
    let folder = std::fs::read_dir(root().join("tests/planted/bugs")).expect("the folder of the bugs");
    let mut files: Vec<PathBuf> = folder.map(|it| it.expect("a folder's entry").path()).collect();
    files.sort();
    let parse = |path: &PathBuf| -> Vec<Bug> {
        serde_saphyr::from_str(&read(path)).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    };
    files.iter().flat_map(parse).collect()
}

/// The files of the workspace, relative to it.
fn files() -> Vec<PathBuf> {
    let listed = output(Command::new("git").args(["ls-files", "-co", "--exclude-standard"]).current_dir(root()));
    listed.lines().map(PathBuf::from).filter(|file| root().join(file).exists()).collect()
}

/// The code that ships.
fn sources() -> Sources {
    let is_test =
        |file: &Path| file.ends_with("tests.rs") || file.iter().any(|part| part == "tests" || part == "bench");
    let shipped = files().into_iter().filter(|file| file.extension().is_some_and(|it| it == "rs") && !is_test(file));
    shipped.map(|file| (file.clone(), read(&root().join(file)))).collect()
}

/// Returns the text of each file that has bugs, with all of them planted.
fn planted<'a>(bugs: &[Bug], sources: &'a Sources) -> BTreeMap<&'a Path, String> {
    plant::all(bugs, sources).unwrap_or_else(|why| {
        panic!("tests/planted/bugs does not fit the source. Let the bug quote the code as it is now:\n{why}")
    })
}

/// Whether rustfmt can parse the text. It prints where it cannot.
fn is_rust(text: &str) -> bool {
    let mut rustfmt = Command::new("rustfmt");
    // Formatting takes far longer than parsing.
    let text = format!("#![rustfmt::skip]\n{text}");
    rustfmt.args(["--edition", "2024"]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut running = rustfmt.spawn().expect("rustfmt starts");
    running.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("rustfmt reads");
    running.wait().expect("rustfmt ends").success()
}

#[test]
fn every_bug_fits_the_source() {
    let bugs = bugs();
    for (file, text) in planted(&bugs, &sources()) {
        assert!(text.contains(SWITCH), "{}", file.display());
        assert!(is_rust(&text), "{}: `sound` and `faulty` of each bug have to be expressions", file.display());
    }
    let mut names: Vec<&str> = bugs.iter().map(|it| &*it.name).collect();
    names.sort_unstable();
    assert_eq!(names.windows(2).find(|it| it[0] == it[1]), None, "two bugs have one name");
}

/// A copy of the workspace with all bugs, and its test programs.
struct FaultyWorkspace {
    folder: PathBuf,
    /// By test: the program that has it, and the folder of its crate.
    programs: BTreeMap<String, (PathBuf, PathBuf)>,
}

impl FaultyWorkspace {
    /// The copy stays in cargo's folder for temporary files, so that the next run builds only what has changed.
    fn build(bugs: &[Bug]) -> FaultyWorkspace {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted");
        let sources = sources();
        let mut planted = planted(bugs, &sources);
        // Each bug stands in parentheses, whether its place needs them or not.
        for (manifest, lints, key) in [
            ("Cargo.toml", "[workspace.lints.rust]\n", "unused_parens"),
            ("proto/Cargo.toml", "[lints]\n", "rust.unused_parens"),
            ("bin/Cargo.toml", "[lints]\n", "rust.unused_parens"),
        ] {
            let allowing = read(&root().join(manifest)).replace(lints, &format!("{lints}{key} = \"allow\"\n"));
            planted.insert(Path::new(manifest), allowing);
        }
        for file in files().iter().map(PathBuf::as_path) {
            let (from, to) = (root().join(file), folder.join(file));
            std::fs::create_dir_all(to.parent().expect("a folder")).expect("a folder of the copy");
            if let Ok(target) = from.read_link() {
                let _exists_after_the_first_run = std::os::unix::fs::symlink(target, &to);
                continue;
            }
            let sound = || std::fs::read(&from).expect("a file of the workspace");
            let bytes = planted.get(file).map_or_else(sound, |it| it.clone().into_bytes());
            if std::fs::read(&to).ok().as_ref() != Some(&bytes) {
                // Copying keeps the permissions of scripts.
                std::fs::copy(&from, &to).and_then(|_| std::fs::write(&to, bytes)).expect("a file of the copy");
            }
        }
        let mut copy = FaultyWorkspace { folder, programs: BTreeMap::new() };
        copy.cargo("build --workspace --exclude baton-bench --bins");
        copy.cargo("build -p baton-preload");
        let built =
            copy.cargo("test --workspace --exclude baton-sim --no-run --message-format=json-render-diagnostics");
        for line in built.lines() {
            let artifact: serde_json::Value = serde_json::from_str(line).expect("cargo prints JSON");
            let path = |key: &str| artifact[key].as_str().map(PathBuf::from);
            let program = path("executable").filter(|_| artifact["profile"]["test"] == true);
            let Some((program, manifest)) = program.zip(path("manifest_path")) else { continue };
            let package = manifest.parent().expect("a manifest is in its crate's folder");
            for test in output(Command::new(&program).arg("--list")).lines().filter_map(|it| it.strip_suffix(": test"))
            {
                copy.programs.insert(test.to_owned(), (program.clone(), package.to_owned()));
            }
        }
        copy
    }

    fn cargo(&self, arguments: &str) -> String {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(arguments.split(' ')).current_dir(&self.folder).env("CARGO_TARGET_DIR", self.folder.join("target"));
        output(&mut cargo)
    }

    /// Whether the test passes with this bug switched on, or with none.
    fn passes(&self, test: &str, bug: Option<&str>) -> bool {
        let (program, package) = &self.programs[test];
        let mut command = Command::new(program);
        command.args([test, "--exact"]).current_dir(package).env(SWITCH, bug.unwrap_or_default());
        let run = command.env("CARGO_MANIFEST_DIR", package).output().expect("a test program starts");
        if bug.is_none() && !run.status.success() {
            println!("{}", String::from_utf8_lossy(&run.stdout));
        }
        run.status.success()
    }
}

fn output(command: &mut Command) -> String {
    let run = command.stderr(Stdio::inherit()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(run.status.success(), "{command:?}: {}", run.status);
    String::from_utf8_lossy(&run.stdout).into_owned()
}

#[test]
#[ignore = "builds the workspace a second time: make regressions"]
fn a_test_notices_every_bug() {
    let all = bugs();
    let only = std::env::var("BATON_BUGS").unwrap_or_default();
    let wanted: Vec<&Bug> =
        all.iter().filter(|bug| only.is_empty() || only.split(',').any(|it| it == bug.name)).collect();
    assert!(!wanted.is_empty(), "BUG={only}: no bug in tests/planted/bugs has such a name");
    let copy = FaultyWorkspace::build(&all);
    let unknown = Vec::from_iter(wanted.iter().map(|bug| &bug.test).filter(|it| !copy.programs.contains_key(*it)));
    assert!(unknown.is_empty(), "tests/planted/bugs names tests that do not exist: {unknown:#?}");
    let (left, missed) = (Mutex::new(wanted.iter()), Mutex::new(Vec::new()));
    let next = || left.lock().expect("no thread has panicked").next();
    let try_bugs = || {
        while let Some(bug) = next() {
            // A test that fails without the bug, too, proves nothing.
            let verdict = match (copy.passes(&bug.test, None), copy.passes(&bug.test, Some(&bug.name))) {
                (true, false) => "found",
                (true, true) => "NOT FOUND",
                (false, _) => "FAILS ANYWAY",
            };
            println!("{verdict:<12} {:<40} {:<72} {}", bug.name, bug.what, bug.test);
            missed.lock().expect("no thread has panicked").extend((verdict != "found").then_some(&bug.name));
        }
    };
    std::thread::scope(|scope| (0..AT_A_TIME).for_each(|_| drop(scope.spawn(try_bugs))));
    let missed = missed.into_inner().expect("no thread has panicked");
    println!("{} of {} bugs in the source found", wanted.len() - missed.len(), wanted.len());
    assert!(missed.is_empty(), "not found: {missed:?}");
}
