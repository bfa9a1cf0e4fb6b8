//! `mqadmin`: RocketMQ's operator commands.

fn main() -> std::process::ExitCode {
    baton::programs::mqadmin()
}
