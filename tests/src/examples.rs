//! Compiles the Maven projects of `examples/` into the user's cache, and runs their programs.

use crate::java::{QUICK_START, cached, fetch_libraries, succeeds};
use crate::skipped;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A compiled project, whose libraries, classes and resources are in one folder.
pub struct JavaProject {
    folder: PathBuf,
}

impl JavaProject {
    /// Returns `None`, after a warning, if Java or Maven is missing, or the libraries cannot be fetched.
    pub fn find(name: &str) -> Option<JavaProject> {
        let project = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("examples").join(name);
        let files = files_below(&project);
        let bytes: Vec<u8> = files.iter().flat_map(|file| std::fs::read(file).expect("an example")).collect();
        let folder = cached(&format!("example-{name}-{:08x}", crc32fast::hash(&bytes)), |folder| {
            succeeds(Command::new("javac").arg("-version"))?;
            fetch_libraries(&project.join("pom.xml"), folder)?;
            compile(&files, folder);
            Ok(())
        });
        let skip = |why: &String| skipped(&format!("examples/{name} did not run: {why}"));
        folder.inspect_err(skip).ok().map(|folder| JavaProject { folder })
    }

    /// Returns the folder with the project's libraries.
    pub fn libraries(&self) -> &Path {
        &self.folder
    }

    /// The client writes its logs below `home`.
    pub fn command(&self, class: &str, home: &Path) -> Command {
        let mut java = Command::new("java");
        java.current_dir(home).args(QUICK_START);
        java.args(["user.home", "java.io.tmpdir"].map(|key| format!("-D{key}={}", home.display())));
        java.args(["-Xmx512m", "-cp", &format!("{0}:{0}/*", self.folder.display()), class]);
        java
    }
}

/// An example that does not compile is an error, and no reason to skip its test.
fn compile(files: &[PathBuf], folder: &Path) {
    let with_extension = |wanted| files.iter().filter(move |file| file.extension() == Some(wanted));
    let mut javac = Command::new("javac");
    javac.current_dir(folder).args(["-proc:none", "-cp", "*", "-d", "."]).args(with_extension("java".as_ref()));
    succeeds(&mut javac).unwrap_or_else(|why| panic!("{why}"));
    for resource in with_extension("properties".as_ref()) {
        std::fs::copy(resource, folder.join(resource.file_name().expect("a file"))).expect("a copy");
    }
}

/// Leaves out what Maven has built.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder of the examples");
    let paths = entries.map(|entry| entry.expect("an entry").path()).filter(|path| !path.ends_with("target"));
    let mut files: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect();
    files.sort();
    files
}
