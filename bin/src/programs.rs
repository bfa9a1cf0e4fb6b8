//! The entry point of each program. `baton` has them all, and runs the one by whose name it was started, so a package
//! needs only that file and links to it.
//!
//! RocksDB comes as an argument, so that only the programs with a controller link it.

pub mod baton;
pub mod mqbroker;
pub mod mqcontroller;
pub mod mqnamesrv;
pub mod mqproxy;

use database::Engine;
use std::path::PathBuf;
use std::process::ExitCode;

pub fn by_name(rocksdb: &'static dyn Engine) -> ExitCode {
    let started_as = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    match started_as.file_name().and_then(|it| it.to_str()) {
        Some("mqadmin") => mqadmin(),
        Some("mqbench") => mqbench(),
        Some("mqbroker") => mqbroker::main(),
        Some("mqcontroller") => mqcontroller::main(rocksdb),
        Some("mqnamesrv") => mqnamesrv::main(rocksdb),
        Some("mqproxy") => mqproxy::main(),
        _ => baton::main(),
    }
}

#[tokio::main(flavor = "current_thread")]
pub async fn mqadmin() -> ExitCode {
    node::shutdown::end_on_signals_as_first_process();
    admin::mqadmin(std::env::args().skip(1).collect()).await
}

pub fn mqbench() -> ExitCode {
    node::shutdown::end_on_signals_as_first_process();
    // The servers often run on the same machine.
    let threads = std::thread::available_parallelism().map_or(1, |it| it.get().div_ceil(2));
    match tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build() {
        Ok(runtime) => runtime.block_on(admin::mqbench(std::env::args_os().collect())),
        Err(error) => crate::finish("mqbench", Err(error.into())),
    }
}
