//! `mqcontroller`: one of the controllers, which decide who is master of each broker set.

use baton::{Program, ServerArgs, finish, notify, parse, print_config, print_unmissed, report, serve, serving};
use baton_controller as offline;
use std::process::ExitCode;

/// A controller allocates millions of small values, and frees many of them on other threads. With the system's
/// allocator that takes a fifth more processor time. Huge pages are off, because they would cost an idle controller 10
/// MiB.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PROGRAMS: &[Program] = &[Program::Controller];

fn main() -> ExitCode {
    if offline::is_offline() {
        let what = parse("mqcontroller", "Decides who is master of each broker set. Run 3 or 5 of them.");
        return finish("mqcontroller", offline::run(what));
    }
    let args: ServerArgs = parse("mqcontroller", "Decides who is master of each broker set. Run 3 or 5 of them.");
    node::telemetry::init();
    serve("mqcontroller", 2, async |stop| {
        let read = args.sources()?.read::<controller::Config>();
        report(PROGRAMS, &read.remarks, &read.unknown);
        let problems = read.config.problems();
        let mut loaded = read.checked(problems)?;
        loaded.config.file = args.config_file.clone();
        if let Some(what) = args.prints() {
            print_config(what, &loaded)?;
            return print_unmissed(PROGRAMS, &loaded.unknown);
        }
        args.warn_about_nameservers();
        // With the directory of a DLedger group's broker, this process goes on as the same member of that group.
        let engine = offline::engine_of(&loaded.config.store_path());
        let running = controller::start_announcing_wait(loaded.config, engine, stop, notify::ready).await?;
        serving("The Controller Server boot success. serializeType=JSON");
        running.finished().await
    })
}
