//! All libraries that have a driver, and what each can do.

use super::{Driver, Language, Remoting, Sdk, compile, drivers, examples, install_with_maven, java_options};
use crate::java::{cached, succeeds};
use crate::{loudly, skipped};
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// The SDK that the language's example uses.
    Newest(Language),
    /// Java's SDK 5.0.7.
    OldJava,
    /// RocketMQ's Spring starter, in the version of `examples/spring`.
    Spring,
    Rust,
    /// No gRPC SDK, but steered like one.
    Remoting(Remoting),
}

/// What only some libraries have.
#[derive(Clone, Copy)]
pub enum Feature {
    Recalls,
    LiteSimpleConsumer,
    /// The others do not start with a list, for the reasons in `broker/grpc/address_list`.
    SeveralEndpoints,
    TlsByDefault,
}

const RUST_FILES: [&str; 2] = ["Cargo.toml", "driver.rs"];

impl Library {
    /// Returns `None`, after a warning, if this machine cannot have the library.
    pub fn driver(self) -> Option<Arc<Driver>> {
        let installed = match self {
            Library::Newest(language) => return Sdk::find(language).map(Driver::start),
            Library::Remoting(client) => return client.driver(),
            Library::OldJava => self.cached_java(&drivers("old-java/pom.xml"), &[]),
            Library::Spring => self.cached_java(&examples("spring/pom.xml"), &[drivers("SpringDriver.java")]),
            Library::Rust => self.cached(&RUST_FILES.map(|file| drivers("rust").join(file)).each_ref(), install_rust),
        };
        let skip = |why: &String| skipped(&format!("what needs the SDK for {self} did not run: {why}"));
        let folder = installed.inspect_err(skip).ok()?;
        Some(Driver::spawn(self, |home| {
            let mut command = Command::new(if self == Library::Rust { folder.join("driver") } else { "java".into() });
            if self != Library::Rust {
                let main_class = if self == Library::Spring { "SpringDriver" } else { "Driver" };
                command.args(java_options(&folder, home)).arg(main_class);
            }
            command.env("HOME", home).current_dir(home);
            command
        }))
    }

    pub fn has(self, feature: Feature) -> bool {
        let is_java = matches!(self, Library::Newest(Language::Java) | Library::OldJava | Library::Spring);
        match feature {
            Feature::Recalls => matches!(self, Library::Newest(_)),
            Feature::LiteSimpleConsumer => matches!(self, Library::Newest(Language::Java | Language::Python)),
            Feature::SeveralEndpoints => is_java || matches!(self, Library::Remoting(_)),
            Feature::TlsByDefault => is_java || self == Library::Newest(Language::Go),
        }
    }

    pub fn language(self) -> String {
        match self {
            Library::OldJava | Library::Spring => Library::Newest(Language::Java).to_string(),
            Library::Newest(_) | Library::Rust | Library::Remoting(_) => self.to_string(),
        }
    }

    /// The folder's name contains a checksum of `inputs`, so it is made anew when one of them changes.
    pub(super) fn cached(
        self,
        inputs: &[&PathBuf],
        install: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<PathBuf, String> {
        let bytes: Vec<_> = inputs.iter().flat_map(|input| std::fs::read(input).expect("a source file")).collect();
        cached(&format!("sdk-{self}-{:08x}", crc32fast::hash(&bytes)).to_lowercase(), |folder| {
            loudly(&format!("fetching RocketMQ's client library {self}"));
            std::fs::create_dir(folder).map_err(|error| error.to_string())?;
            install(folder)
        })
    }

    fn cached_java(self, pom: &PathBuf, sources: &[PathBuf]) -> Result<PathBuf, String> {
        let base = drivers("Driver.java");
        let inputs: Vec<_> = [pom, &base].into_iter().chain(sources).collect();
        self.cached(&inputs, |folder| install_with_maven(pom, sources, folder))
    }
}

impl fmt::Display for Library {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Library::Newest(language) => write!(formatter, "{language:?}"),
            Library::Remoting(client) => write!(formatter, "{client:?}Remoting"),
            other => write!(formatter, "{other:?}"),
        }
    }
}

/// Builds a copy of the package, so that cargo writes nothing into the checkout, and keeps only the program.
fn install_rust(folder: &Path) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("no room for Rust's SDK: {error}");
    let package = tempfile::tempdir_in(folder).map_err(failed)?;
    for file in RUST_FILES {
        std::fs::copy(drivers("rust").join(file), package.path().join(file)).map_err(failed)?;
    }
    let cargo = |arguments: &[&str]| {
        let mut command = Command::new("nice");
        command.arg("cargo").args(arguments).current_dir(package.path());
        command
    };
    succeeds(&mut cargo(&["fetch", "--quiet"]))?;
    compile(&mut cargo(&["build", "--quiet", "--target-dir", "target"]));
    std::fs::rename(package.path().join("target/debug/driver"), folder.join("driver")).map_err(failed)
}
