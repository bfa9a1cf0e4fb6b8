//! Installs RocketMQ 5's gRPC SDKs into the user's cache, in the versions that `examples/` names, and runs programs
//! with them.

mod driver;
mod library;
mod remoting;
mod senders;

use crate::java::{QUICK_START, fetch_libraries, succeeds};
use crate::skipped;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

pub use driver::{Client, Delivery, Driver, Fields};
pub use library::{Feature, Library};
pub use remoting::Remoting;
pub use senders::Senders;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    Java,
    Go,
    Python,
    Node,
}

/// Each language has both.
#[derive(Clone, Copy)]
pub enum Program {
    Example,
    Driver,
}

/// An installed SDK.
#[derive(Clone, Copy)]
pub struct Sdk {
    pub language: Language,
    folder: &'static Path,
}

impl Sdk {
    /// Returns `None`, after a warning, if the language is missing, or if its SDK is neither cached nor can be fetched.
    pub fn find(language: Language) -> Option<Sdk> {
        static FOLDERS: [OnceLock<Result<PathBuf, String>>; 4] = [const { OnceLock::new() }; 4];
        let skip = |why: &&String| skipped(&format!("what needs the SDK for {language:?} did not run: {why}"));
        let folder = FOLDERS[language as usize].get_or_init(|| language.install()).as_ref().inspect_err(skip).ok()?;
        Some(Sdk { language, folder })
    }

    /// All that this machine can have.
    pub fn all() -> Vec<Sdk> {
        let languages = [Language::Java, Language::Go, Language::Python, Language::Node];
        let installing = languages.map(|it| std::thread::spawn(move || Sdk::find(it)));
        installing.into_iter().filter_map(|it| it.join().expect("the programs compile")).collect()
    }

    /// The SDK writes its logs below `home`.
    pub fn command(self, program: Program, home: &Path) -> Command {
        let (folder, source) = (self.folder, self.language.source(program));
        let name = source.file_stem().expect("a file");
        let mut command = Command::new(match self.language {
            Language::Java => "java".into(),
            Language::Go => folder.join(name),
            Language::Python => folder.join("bin/python"),
            Language::Node => "node".into(),
        });
        command.env("HOME", home).current_dir(home);
        match self.language {
            Language::Java => command.args(java_options(folder, home)).arg(name),
            Language::Go => &mut command,
            Language::Python => command.arg(source),
            Language::Node => command.env("NODE_PATH", folder.join("node_modules")).arg(source),
        };
        command
    }
}

/// Runs ruff and mypy on the Python programs. An error has their findings.
pub fn lint_python() -> Result<(), String> {
    lint_python_files(&drivers("pyproject.toml"), &Language::Python.sources())
}

/// The same for other files.
pub fn lint_python_files(pyproject: &Path, files: &[PathBuf]) -> Result<(), String> {
    let Some(Sdk { folder, .. }) = Sdk::find(Language::Python) else { return Ok(()) };
    let lints = ["ruff format --diff --no-cache --config", "ruff check --no-cache --config", "mypy --config-file"];
    lints.into_iter().try_for_each(|lint| {
        let mut python = Command::new(folder.join("bin/python"));
        python.current_dir(folder).arg("-m").args(lint.split(' ')).arg(pyproject);
        succeeds(python.args(files))
    })
}

impl Language {
    fn source(self, program: Program) -> PathBuf {
        let (example, driver) = match self {
            Language::Java => ("java/Orders.java", "NewestDriver.java"),
            Language::Go => ("go/orders.go", "driver.go"),
            Language::Python => ("python/orders.py", "driver.py"),
            Language::Node => ("nodejs/orders.js", "driver.js"),
        };
        match program {
            Program::Example => examples(example),
            Program::Driver => drivers(driver),
        }
    }

    fn sources(self) -> [PathBuf; 2] {
        [Program::Example, Program::Driver].map(|it| self.source(it))
    }

    fn install(self) -> Result<PathBuf, String> {
        let [example, driver] = &self.sources();
        match self {
            Language::Java => {
                self.cached(&[&examples("java/pom.xml"), example, driver, &drivers("Driver.java")], install_java)
            }
            Language::Go => self.cached(&[&examples("go/go.mod"), example, driver], install_go),
            Language::Python => self.cached(&python_packages().each_ref(), install_python),
            Language::Node => self.cached(&[&examples("nodejs/package.json")], install_node),
        }
    }

    fn cached(self, inputs: &[&PathBuf], install: fn(&Path) -> Result<(), String>) -> Result<PathBuf, String> {
        Library::Newest(self).cached(inputs, install)
    }
}

fn install_java(folder: &Path) -> Result<(), String> {
    install_with_maven(&examples("java/pom.xml"), &Language::Java.sources(), folder)
}

/// Compiles `sources` together with the driver that all of Java's extend.
fn install_with_maven(pom: &Path, sources: &[PathBuf], folder: &Path) -> Result<(), String> {
    succeeds(Command::new("javac").arg("-version"))?;
    fetch_libraries(pom, folder)?;
    let mut javac = Command::new("javac");
    javac.current_dir(folder).args(["-proc:none", "-cp", "*", "-d", "."]);
    compile(javac.arg(drivers("Driver.java")).args(sources));
    Ok(())
}

/// The options that come before a main class in `folder`.
fn java_options(folder: &Path, home: &Path) -> Vec<String> {
    java_options_with(format!("{0}:{0}/*", folder.display()), home)
}

fn java_options_with(class_path: String, home: &Path) -> Vec<String> {
    let mut options = QUICK_START.map(str::to_owned).to_vec();
    options.extend(["user.home", "java.io.tmpdir"].map(|key| format!("-D{key}={}", home.display())));
    options.extend(["-Xmx512m".to_owned(), "-cp".to_owned(), class_path]);
    options
}

fn install_go(folder: &Path) -> Result<(), String> {
    succeeds(Command::new("go").current_dir(examples("go")).args(["mod", "download"]))?;
    for source in Language::Go.sources() {
        compile(Command::new("go").current_dir(examples("go")).args(["build", "-o"]).arg(folder).arg(source));
    }
    Ok(())
}

fn install_python(folder: &Path) -> Result<(), String> {
    succeeds(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
    let mut pip = Command::new(folder.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--no-compile"]);
    succeeds(pip.args(python_packages().map(|it| format!("--requirement={}", it.display()))))
}

fn python_packages() -> [PathBuf; 2] {
    [examples("python/requirements.txt"), drivers("lints.txt")]
}

fn install_node(folder: &Path) -> Result<(), String> {
    std::fs::copy(examples("nodejs/package.json"), folder.join("package.json")).map_err(|it| it.to_string())?;
    succeeds(Command::new("npm").current_dir(folder).args(["install", "--ignore-scripts", "--no-audit"]))
}

/// A program that does not compile is an error in the test, and no reason to skip it.
fn compile(compiler: &mut Command) {
    succeeds(compiler).unwrap_or_else(|why| panic!("{why}"));
}

fn examples(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("examples").join(file)
}

fn drivers(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("interop/grpc/drivers").join(file)
}
