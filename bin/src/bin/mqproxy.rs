//! `mqproxy`: a separate entrance for gRPC clients.

fn main() -> std::process::ExitCode {
    baton::programs::mqproxy::main()
}
