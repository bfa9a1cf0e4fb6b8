//! `mqbroker`: one replica of a broker set.

fn main() -> std::process::ExitCode {
    baton::programs::mqbroker::main()
}
