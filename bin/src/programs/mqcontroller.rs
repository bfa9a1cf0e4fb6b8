//! `mqcontroller`: one of the controllers, which decide who is master of each broker set.

use crate::offline;
use crate::{Program, ServerArgs, finish, notify, parse, print_config, print_unmissed, report, serve, serving};
use database::Engine;
use std::process::ExitCode;

const PROGRAMS: &[Program] = &[Program::Controller];

pub fn main(rocksdb: &'static dyn Engine) -> ExitCode {
    if offline::is_offline() {
        let what = parse("mqcontroller", "Decides who is master of each broker set. Run 3 or 5 of them.");
        return finish("mqcontroller", offline::run(what, rocksdb));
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
        node::ownership::check(&loaded.config.store_path())?;
        // With the directory of a DLedger group's broker, this process goes on as the same member of that group.
        let engine = offline::engine_of(&loaded.config.store_path(), rocksdb);
        let console = crate::console::of_controller(&loaded.config)?;
        let running = controller::start_with(loaded.config, engine, console, stop, notify::ready).await?;
        serving("The Controller Server boot success. serializeType=JSON");
        running.finished().await
    })
}
