//! `mqcontroller`: decides who is master of each broker set.

fn main() -> std::process::ExitCode {
    baton::programs::mqcontroller::main(&baton_rocksdb::RocksDb)
}
