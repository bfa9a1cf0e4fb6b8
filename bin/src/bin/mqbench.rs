//! `mqbench`: load, measurements of failovers, and the demonstration cluster.

fn main() -> std::process::ExitCode {
    baton::programs::mqbench()
}
