//! Lints all JavaScript, Java and Go in the repository. Each tool also gets a bad sample, which it has to refuse.

use crate::{assert_none, files, name, read, root};
use baton_tests::examples::JavaProject;
use baton_tests::{java, skipped};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

const NPM_PACKAGES: [&str; 3] = ["oxlint@1.101.0", "typescript@7.1.2", "@types/node@26.6.13"];

/// These files are older than their checks, and do not pass. Add none.
const EXEMPT_FROM_TSC: &[&str] = &[
    "admin/src/console/page/api.js",
    "admin/src/console/page/chart.js",
    "admin/src/console/page/cluster.js",
    "admin/src/console/page/dialogs.js",
    "admin/src/console/page/dom.js",
    "admin/src/console/page/format.js",
    "admin/src/console/page/groups.js",
    "admin/src/console/page/listing.js",
    "admin/src/console/page/main.js",
    "admin/src/console/page/messages.js",
    "admin/src/console/page/overview.js",
    "admin/src/console/page/timeline.js",
    "admin/src/console/page/topics.js",
    "admin/src/console/page/trace.js",
    "examples/nodejs/orders.js",
    "tests/interop/grpc/drivers/driver.js",
];
const EXEMPT_FROM_XLINT: &[&str] = &[
    "examples/java/Delayed.java",
    "examples/java/Ordered.java",
    "examples/java/Retries.java",
    "examples/java/Transactional.java",
    "tests/interop/java/Failover.java",
    "tests/interop/java/Features.java",
    "tests/interop/java/FindMessages.java",
    "tests/interop/java/LightQueues.java",
    "tests/interop/java/Pop.java",
    "tests/interop/java/Redelivery.java",
    "tests/interop/java/SqlFilters.java",
    "tests/interop/java/Timers.java",
    "tests/interop/java/Transactions.java",
];

/// The programs in this folder use the libraries of the examples.
const DRIVERS: &str = "tests/interop/grpc/drivers";

#[test]
fn javascript_passes_oxlint_and_tsc() {
    let modules = match node_modules() {
        Ok(modules) => modules,
        Err(why) => return skipped(&format!("JavaScript was not checked: {why}")),
    };
    // tsc looks for packages in the folders above a file, so it gets copies that have them there.
    let copy = tempfile::tempdir().expect("temporary folder");
    std::os::unix::fs::symlink(&modules, copy.path().join("node_modules")).expect("a link");
    let scripts = [".js", ".mjs", ".cjs"].map(sources).concat();
    for script in &scripts {
        write(&copy.path().join(script), &read(&root().join(script)));
    }
    let lint = |program: &str, options: &str, scripts: &[String]| {
        let mut lint = Command::new(modules.join(".bin").join(program));
        lint.current_dir(copy.path()).args(options.split(' ')).args(scripts);
        lint
    };
    let oxlint = |scripts: &[String]| {
        let mut oxlint = lint("oxlint", "--deny-warnings --format=unix", scripts);
        findings(oxlint.arg("--config").arg(root().join(".oxlintrc.json")), &[])
    };
    let tsc = |platform: &str, scripts: &[String]| {
        let options = "--allowJs --checkJs --noEmit --strict --skipLibCheck --pretty false --target esnext";
        let options = format!("{options} --module preserve --moduleDetection force {platform}");
        findings(&mut lint("tsc", &options, scripts), EXEMPT_FROM_TSC)
    };
    let (browser, node) = ("--lib esnext,dom", "--lib esnext --types node");
    let (of_console, others): (Vec<_>, Vec<_>) = scripts.iter().cloned().partition(|it| it.starts_with("admin/"));
    assert_none([oxlint(&scripts), tsc(browser, &of_console), tsc(node, &others)].concat());

    let sample = ["sample.js".to_owned()];
    write(&copy.path().join(&sample[0]), "debugger;\nMath.abs('one');\n");
    assert_found(&oxlint(&sample), "no-debugger");
    assert_found(&tsc(browser, &sample), "TS2345");
    assert_found(&tsc(node, &sample), "TS2345");
}

/// Installs the linters, and the SDK for its types.
fn node_modules() -> Result<PathBuf, String> {
    let manifest = read(&root().join("examples/nodejs/package.json"));
    let checksum = crc32fast::hash(format!("{manifest}{NPM_PACKAGES:?}").as_bytes());
    let folder = java::cached(&format!("javascript-lints-{checksum:08x}"), |folder| {
        write(&folder.join("package.json"), &manifest);
        let mut npm = Command::new("npm");
        java::succeeds(npm.current_dir(folder).args(["install", "--ignore-scripts", "--no-audit"]).args(NPM_PACKAGES))
    })?;
    Ok(folder.join("node_modules"))
}

#[test]
fn java_passes_xlint() {
    let mut projects = BTreeMap::<String, BTreeSet<String>>::new();
    for source in sources(".java") {
        if source.starts_with(DRIVERS) {
            let project = if source.contains("Spring") { "examples/spring" } else { "examples/java" };
            projects.entry(project.to_owned()).or_default().extend([source, format!("{DRIVERS}/Driver.java")]);
        } else {
            let project = project_of(&source, "pom.xml").unwrap_or_else(|| panic!("no pom.xml is above {source}"));
            projects.entry(project).or_default().insert(source);
        }
    }
    let out = tempfile::tempdir().expect("temporary folder");
    let javac = |libraries: &Path, sources: &BTreeSet<String>| {
        let mut javac = Command::new("javac");
        // `path` and `classfile` find fault with the libraries. The JVM gets the options for a short run.
        javac.args(["-Xlint:all,-path,-classfile", "-Xmaxwarns", "10000", "-proc:none"]);
        javac.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-J-Duser.language=en"]);
        javac.arg("-cp").arg(libraries.join("*")).arg("-d").arg(out.path());
        javac.current_dir(root()).args(sources);
        javac
    };
    let mut found = Vec::new();
    for (project, sources) in &projects {
        let Some(libraries) = java_libraries(project) else { return };
        found.extend(java_findings(&mut javac(&libraries, sources)));
    }
    assert_none(found);

    let sample = out.path().join("Sample.java");
    write(&sample, "class Sample { java.util.List names; }\n");
    assert_found(&java_findings(&mut javac(out.path(), &[name(&sample)].into())), "[rawtypes]");
}

/// Uses the folders that other tests fill anyway.
fn java_libraries(project: &str) -> Option<PathBuf> {
    if let Some(example) = project.strip_prefix("examples/") {
        return JavaProject::find(example).map(|it| it.libraries().to_owned());
    }
    let libraries = java::libraries(&format!("../{project}/pom.xml"));
    libraries.inspect_err(|why| skipped(&format!("Java was not linted: {why}"))).ok()
}

/// javac has no exemption for a file, so its warnings are sorted here.
fn java_findings(javac: &mut Command) -> Vec<String> {
    let run = javac.output().expect("javac runs");
    let printed = java::text(&run);
    if !run.status.success() {
        return vec![printed];
    }
    let warnings = printed.lines().filter(|line| line.contains("warning: "));
    warnings.filter(|line| !is_about(line, EXEMPT_FROM_XLINT)).map(str::to_owned).collect()
}

#[test]
fn go_passes_gofmt_and_vet() {
    let go = |module: &Path, arguments: &[&str]| {
        let mut go = Command::new("go");
        go.current_dir(module).args(arguments);
        go
    };
    let gofmt = |sources: &[String]| findings(Command::new("gofmt").current_dir(root()).arg("-d").args(sources), &[]);
    let sources = sources(".go");
    // A file outside of all modules is a program of its own, as the driver is.
    let packages = sources.iter().map(|source| match project_of(source, "go.mod") {
        Some(module) => (root().join(module), "./...".to_owned()),
        None => (root().join("examples/go"), root().join(source).display().to_string()),
    });
    let mut found = Vec::new();
    for (module, package) in packages.collect::<BTreeSet<_>>() {
        if let Err(why) = java::succeeds(&mut go(&module, &["mod", "download"])) {
            return skipped(&format!("Go was not linted: {why}"));
        }
        let in_module = |finding| format!("{}: {finding}", name(&module));
        found.extend(findings(&mut go(&module, &["vet", &package]), &[]).into_iter().map(in_module));
    }
    assert_none([found, gofmt(&sources)].concat());

    let folder = tempfile::tempdir().expect("temporary folder");
    let sample = folder.path().join("sample.go");
    write(&sample, "package main\nfunc main() { one := 1; one = one; println(one) }\n");
    assert_found(&findings(&mut go(folder.path(), &["vet", "sample.go"]), &[]), "self-assignment");
    assert_found(&gofmt(&[name(&sample)]), "sample.go");
}

/// Leaves out what `npm install` has fetched for an example.
fn sources(ending: &str) -> Vec<String> {
    files(root(), ending).iter().map(|it| name(it)).filter(|it| !it.contains("node_modules/")).collect()
}

/// Returns the nearest folder above `source` that has this manifest.
fn project_of(source: &str, manifest: &str) -> Option<String> {
    Path::new(source).ancestors().find(|folder| root().join(folder).join(manifest).is_file()).map(name)
}

/// Returns what a linter prints if it fails, without the findings in exempt files.
fn findings(linter: &mut Command, exempt: &[&str]) -> Vec<String> {
    let run = linter.output().unwrap_or_else(|error| panic!("{linter:?}: {error}"));
    if run.status.success() {
        return Vec::new();
    }
    let printed = java::text(&run);
    assert!(!printed.trim().is_empty(), "{linter:?} has failed without a word: {}", run.status);
    let mut is_exempt = false;
    let counts = |line: &&str| {
        // An indented line continues a finding.
        if !line.starts_with(' ') {
            is_exempt = is_about(line, exempt);
        }
        !is_exempt
    };
    printed.lines().filter(counts).map(str::to_owned).collect()
}

fn is_about(finding: &str, files: &[&str]) -> bool {
    finding.split_once([':', '(']).is_some_and(|(file, _)| files.contains(&file))
}

#[track_caller]
fn assert_found(findings: &[String], rule: &str) {
    assert!(findings.iter().any(|it| it.contains(rule)), "the bad sample has given no {rule}, but {findings:?}");
}

fn write(path: &Path, text: &str) {
    let written = std::fs::create_dir_all(path.parent().expect("a folder")).and_then(|()| std::fs::write(path, text));
    written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}
