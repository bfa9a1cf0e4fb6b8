//! `mqnamesrv`: tells clients which broker has which topic. With `enableControllerInNamesrv=true` it also runs a
//! controller, which reads the same file.

use crate::{Program, ServerArgs, notify, parse, print_config, print_unmissed, report, runtime, serve, serving};
use database::Engine;
use node::properties::{Loaded, Mistakes, Sources, UnknownKey};
use std::process::ExitCode;

pub fn main(rocksdb: &'static dyn Engine) -> ExitCode {
    let args: ServerArgs = parse("mqnamesrv", "Tells clients which broker has which topic.");
    node::telemetry::init();
    serve("mqnamesrv", 2, async |stop| {
        let sources = args.sources()?;
        let namesrv = sources.read::<namesrv::Config>();
        let embedded = namesrv.config.enable_controller_in_namesrv.then(|| sources.read::<controller::Config>());
        let ignored = ignored(&sources, namesrv.unknown.clone(), embedded.as_ref());
        let programs = &[Program::Namesrv, Program::Controller][..1 + embedded.iter().len()];
        report(programs, &namesrv.remarks, &ignored);
        check(&namesrv, embedded.as_ref())?;
        if let Some(what) = args.prints() {
            print_config(what, &namesrv)?;
            embedded.iter().try_for_each(|it| print_config(what, it))?;
            return print_unmissed(programs, &ignored);
        }
        args.warn_about_nameservers();
        let config = namesrv::Config { file: args.config_file.clone(), ..namesrv.config };
        let console = crate::console::of_nameserver(&config)?;
        let running = namesrv::start_with(config, console, stop.clone()).await?;
        let controller = match embedded {
            Some(Loaded { config, .. }) => {
                let config = controller::Config { file: args.config_file.clone(), ..config };
                node::ownership::check(&config.store_path())?;
                // These threads end with the process.
                let threads = Box::leak(Box::new(runtime(2)?));
                let console = controller::Pages { users: running.login(), ..crate::console::of_controller(&config)? };
                let starting = controller::start_with(config, rocksdb, console, stop.clone(), notify::ready);
                let running = threads.spawn(starting).await??;
                Some(threads.spawn(running.finished()))
            }
            None => None,
        };
        serving(&format!("The Name Server boot success. serializeType=JSON, address {}", running.address));
        let namesrv = async {
            let ended = running.finished().await;
            stop.cancel(); // the nameserver and its controller end together
            ended
        };
        let controller = async {
            let Some(controller) = controller else { return Ok(()) };
            let ended = controller.await;
            stop.cancel();
            ended?
        };
        let (namesrv, controller) = tokio::join!(namesrv, controller);
        namesrv.and(controller)
    })
}

/// Returns the mistakes of both configurations, each only once.
fn check(namesrv: &Loaded<namesrv::Config>, embedded: Option<&Loaded<controller::Config>>) -> Result<(), Mistakes> {
    let (mut both, mut problems) = (namesrv.clone(), namesrv.config.problems());
    if let Some(embedded) = embedded {
        let theirs = embedded.config.problems().into_iter().filter(|it| !problems.contains(it)).collect::<Vec<_>>();
        problems.extend(theirs);
        both.mistakes.extend(embedded.mistakes.iter().filter(|it| !namesrv.mistakes.contains(it)).cloned());
        both.origins.extend(embedded.origins.clone());
    }
    both.checked(problems).map(drop)
}

/// Returns the keys that neither the nameserver nor its controller knows. If no controller runs, one warning says that
/// its keys have no effect.
fn ignored(
    sources: &Sources,
    unknown: Vec<UnknownKey>,
    embedded: Option<&Loaded<controller::Config>>,
) -> Vec<UnknownKey> {
    // Errors in keys that this mode does not use are ignored.
    let theirs = embedded.map_or_else(|| sources.read::<controller::Config>().unknown, |it| it.unknown.clone());
    let (ignored, controllers) =
        unknown.into_iter().partition::<Vec<_>, _>(|key| theirs.iter().any(|it| it.origin == key.origin));
    if let (None, Some(UnknownKey { origin, key, .. })) = (embedded, controllers.first()) {
        tracing::warn!(
            "{origin}: `{key}` and a controller's other keys have no effect here: set enableControllerInNamesrv=true"
        );
    }
    ignored
}
