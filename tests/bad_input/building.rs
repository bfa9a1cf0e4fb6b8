//! Tests what `make` prints before a build that cannot succeed: one line that says what to do.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Programs that the script itself uses.
const TOOLS: [&str; 9] = ["sh", "id", "awk", "sed", "mkdir", "ls", "grep", "getconf", "echo"];

/// Returns a folder with every program that the build needs. Each of them succeeds.
fn machine() -> TempDir {
    let folder = tempfile::tempdir().expect("temp dir");
    for tool in TOOLS {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path).map(|it| it.join(tool)).find(|it| it.exists());
        symlink(found.expect("a usual tool"), folder.path().join(tool)).expect("a link");
    }
    for program in ["cargo", "rustc", "c++", "cc"] {
        put(&folder, program, "exit 0");
    }
    put(&folder, "df", "echo header; echo disk 100 99 99000000 99% /");
    put(&folder, "uname", "echo Linux x86_64");
    put(&folder, "libclang.so", "");
    std::fs::create_dir_all(folder.path().join("clang/14/include")).expect("a folder");
    put(&folder, "clang/14/include/stddef.h", "");
    folder
}

fn with(program: &str, script: &str) -> TempDir {
    let machine = machine();
    put(&machine, program, script);
    machine
}

/// Returns a machine with so much free disk space, on which these programs are built.
fn after_building(programs: &[&str], free_mib: u64) -> TempDir {
    let machine = with("df", &format!("echo header; echo disk 100 99 {} 99% /", free_mib * 1024));
    std::fs::create_dir_all(machine.path().join("target/debug")).expect("a folder");
    for program in programs {
        put(&machine, &format!("target/debug/{program}"), "");
    }
    machine
}

fn put(machine: &TempDir, program: &str, script: &str) {
    let path = machine.path().join(program);
    let _replaced = std::fs::remove_file(&path);
    std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("a program");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("it can be run");
}

/// Runs the script, and returns its exit code and output.
fn prepare(machine: &TempDir, profile: &str, environment: &[(&str, &str)]) -> (Option<i32>, String) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/before-build.sh");
    let target = machine.path().join("target");
    let mut command = Command::new("/bin/sh");
    command.arg(script).arg(&target).arg(profile);
    command.env_clear().env("PATH", machine.path()).env("HOME", machine.path()).env("LIBCLANG_PATH", machine.path());
    let output = command.envs(environment.iter().copied()).output().expect("a shell");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

#[test]
fn a_build_that_lacks_something_says_in_one_line_how_to_get_it() {
    let without = |program: &str| {
        let machine = machine();
        std::fs::remove_file(machine.path().join(program)).expect("it was there");
        machine
    };
    let offline =
        "[ \"$1\" = --version ] && exit; printf 'error: failed\\n\\nCaused by:\\n  no such host\\n' >&2; exit 101";
    let full = "[ \"$1\" = --version ] && exit; echo 'error: No space left on device (os error 28)' >&2; exit 101";
    let only_cpp = without("libclang.so");
    put(&only_cpp, "libclang-cpp.so.14", "");
    let cases = [
        (only_cpp, &[][..], "has no libclang"),
        (without("rustc"), &[], "rustc does not start"),
        (with("rustc", "echo host: x86_64-unknown-linux-musl"), &[], "use a system with glibc"),
        (machine(), &[("RUSTC_WRAPPER", "sccache")], "RUSTC_WRAPPER names 'sccache', which is missing"),
        (machine(), &[("PROTOC", "/nowhere")], "PROTOC names '/nowhere', which is no protoc 3"),
        (with("protoc", "echo libprotoc 29.3"), &[("PROTOC", "protoc")], "which is no protoc 3: unset it"),
        (with("c++", "[ $1 != -stdlib=x ]"), &[("CXXFLAGS", "-stdlib=x")], "'c++ -stdlib=x' cannot compile C++20"),
        (with("mkdir", "echo error >&2; exit 1"), &[], "cannot be written: name another folder in CARGO_TARGET_DIR"),
        (with("cargo", &offline.replace("failed", "failed to parse manifest")), &[], "A Cargo.toml is broken"),
        (with("cargo", full), &[], "(os error 28)). Make room in ~/.cargo"),
        (without("cargo"), &[], "Rust is missing: install it"),
        (with("cargo", "echo cargo 1.99.0"), &[], "Rust 1.99 is too old, 1.100 is needed"),
        (with("cargo", "echo error >&2; echo help >&2; exit 1"), &[], "run 'rustup default stable'"),
        (with("uname", "echo FreeBSD amd64"), &[], "on Linux and macOS, not on FreeBSD amd64"),
        (with("uname", "echo Darwin arm64"), &[], "protoc is missing: run 'brew install protobuf'"),
        (with("c++", "echo error >&2; exit 1"), &[], "'c++' cannot compile C++20: install GCC 16"),
        (machine(), &[("CC", "no-such-compiler -O1")], "The C compiler 'no-such-compiler -O1' is missing"),
        (machine(), &[("LIBCLANG_PATH", "/nowhere")], "LIBCLANG_PATH=/nowhere has no libclang"),
        (without("c++"), &[], "The C++ compiler 'c++' is missing: install g++ or clang"),
        (without("cc"), &[], "The linker 'cc' is missing"),
        (machine(), &[("CXX", "no-such-compiler -O1")], "'no-such-compiler' is missing: install g++ or clang"),
        (after_building(&[], 1024), &[], "has 1024 MiB of free disk space, a build needs 4 GiB: make room"),
        (after_building(&["mqcontroller"], 900), &[], "has 900 MiB of free disk space, a build needs 1 GiB"),
        (with("cargo", offline), &[], "The Rust crates could not be downloaded (no such host)"),
    ];
    for (machine, environment, expected) in cases {
        let (code, said) = prepare(&machine, "debug", environment);
        assert!(code == Some(1) && said.lines().count() == 1 && said.contains(expected), "{expected}: {said}");
    }
}

#[test]
fn only_a_first_build_says_how_long_it_takes() {
    let says = |programs: &[&str], profile| {
        let machine = after_building(programs, 5000);
        put(&machine, "nproc", "echo 3");
        put(&machine, "awk", "echo 5000");
        let (code, said) = prepare(&machine, profile, &[]);
        assert_eq!(code, Some(0), "{said}");
        said
    };
    let interrupted = says(&["mqbench"], "debug");
    assert!(interrupted.starts_with("Building Baton for the first time: about 5 minutes on 3 cores"), "{interrupted}");
    assert_eq!(says(&["mqcontroller"], "debug"), "");
    assert_eq!(says(&[], "other"), "");
    let optimized = says(&["mqcontroller"], "release");
    assert!(optimized.contains("about 12 minutes on 3 cores"), "{optimized}");
}

#[test]
fn a_machine_with_little_memory_is_warned() {
    let machine = with("awk", "case $2 in /proc/meminfo) echo 2048 ;; *) echo 9000 ;; esac");
    let (code, said) = prepare(&machine, "debug", &[("CARGO_BUILD_JOBS", "8")]);
    assert!(code == Some(0) && said.contains("for 8 compilers. If one is killed, set CARGO_BUILD_JOBS=2."), "{said}");
}
