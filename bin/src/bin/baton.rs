//! `baton`: the commands for people, and under another name each of the other programs.

fn main() -> std::process::ExitCode {
    baton::programs::by_name(&baton_rocksdb::RocksDb)
}
