//! `mqnamesrv`: tells clients which broker has which topic.

fn main() -> std::process::ExitCode {
    baton::programs::mqnamesrv::main(&baton_rocksdb::RocksDb)
}
