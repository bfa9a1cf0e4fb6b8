//! Stands in for the crate `rustflags`, which only the build script of `librocksdb-sys` uses: just before it compiles
//! RocksDB for 25 minutes.
//!
//! That script compiles nothing if `ROCKSDB_LIB_DIR` is set, and `../build.rs` then does the work in four minutes.
//! `.cargo/config.toml` sets the variable, but `cargo install --git` does not read that file, and a manifest cannot
//! set variables. It can patch a crate, so this one starts the script again with the variable.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

#[non_exhaustive]
pub enum Flag {
    Codegen { opt: String, value: Option<String> },
}

pub fn from_env() -> std::iter::Empty<Flag> {
    assert_eq!(env::var("CARGO_PKG_NAME").as_deref(), Ok("librocksdb-sys"), "another crate needs the real rustflags");
    let mut script = Command::new(env::current_exe().expect("the build script's path"));
    let why = script.env("ROCKSDB_LIB_DIR", "target/rocksdb").env_remove("ROCKSDB_COMPILE").exec();
    panic!("cannot start the build script again: {why}")
}
