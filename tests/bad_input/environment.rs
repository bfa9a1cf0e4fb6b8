//! What a server finds around it: outputs that take nothing, a replaced program, and a supervisor that waits.

use baton_tests::cluster::{Node, broker_config, controller_config, free_port};
use baton_tests::process::binary;
use baton_tests::{TIMEOUT, http, wait_until};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

fn folder() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("baton-test-").tempdir().expect("temporary folder")
}

fn single_broker(root: &Path) -> Node {
    let port = free_port();
    let config = broker_config(root, "broker", "broker-a", port, &[], &["enableVipListener=false".to_owned()]);
    Node::new(root, "broker", "mqbroker", &format!("127.0.0.1:{port}"), &config)
}

/// Creates a pipe that nobody reads, and fills it. It stays full while the result lives.
fn full_pipe(path: &Path) -> std::fs::File {
    mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).expect("a pipe");
    let opened = rustix::fs::open(path, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    let mut pipe = std::fs::File::from(opened.expect("our own pipe"));
    while pipe.write(&[b'\n'; 4096]).is_ok() {}
    pipe
}

#[test]
fn a_broker_starts_serves_and_stops_although_its_outputs_block_or_fail() {
    for (output, drops_at_once) in [("pipe", false), ("/dev/full", true)] {
        let folder = folder();
        let mut broker = single_broker(folder.path());
        let _pipe = full_pipe(&broker.folder.join("pipe"));
        broker.run_with(move || {
            let mut shell = Command::new("sh");
            shell.arg("-c").arg(format!(r#"exec "$0" "$@" > {output} 2>&1"#)).arg(binary("mqbroker"));
            shell
        });
        broker.launch();
        wait_until("it is the master", TIMEOUT, || http::status(&broker.address, "/role/master") == 200);
        let dropped = http::metric(&broker.address, "baton_log_lines_dropped_total").expect("the metric");
        assert_eq!(dropped > 0.0, drops_at_once, "{output}");
        assert_eq!(broker.stop().code(), Some(0), "{output}");
    }
}

#[test]
fn a_supervisor_follows_the_link_to_its_program_and_outlasts_its_absence() {
    let folder = folder();
    let (link, newer) = (folder.path().join("current"), folder.path().join("newer"));
    let script = format!("#!/bin/sh\necho the newer version\nexec '{}' \"$@\"\n", binary("mqbroker").display());
    std::fs::write(&newer, script).expect("a script");
    std::fs::set_permissions(&newer, PermissionsExt::from_mode(0o700)).expect("our own file");
    symlink(binary("mqbroker"), &link).expect("a link");
    let (mut broker, program) = (single_broker(folder.path()), link.clone());
    broker.run_with(move || Command::new(&program));
    broker.supervise();
    broker.start();

    std::fs::remove_file(&link).expect("our own link");
    baton_tests::supervised::send_signal(broker.supervised(), rustix::process::Signal::KILL);
    broker.process().wait_for_output(&format!("cannot start {}", link.display()), TIMEOUT);
    symlink(&newer, &link).expect("a link");
    broker.process().wait_for_output("the newer version", TIMEOUT);
    wait_until("it serves again", TIMEOUT, || http::status(&broker.address, "/role/master") == 200);
}

/// The other controllers never start.
#[test]
fn a_controller_that_waits_to_join_does_not_look_as_if_it_hangs() {
    for program in ["mqcontroller", "mqnamesrv"] {
        let folder = folder();
        let [own, second, third] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut keys = vec!["controllerJoin=true".to_owned()];
        if program == "mqnamesrv" {
            keys.push(format!("enableControllerInNamesrv=true\nbindAddress=127.0.0.1\nlistenPort={}", free_port()));
        }
        let config = controller_config(folder.path(), "c", &format!("n0-{own};n1-{second};n2-{third}"), 0, &keys);
        let mut controller = Node::new(folder.path(), "c", program, &own, &config);
        let socket = folder.path().join("notify");
        let systemd = UnixDatagram::bind(&socket).expect("a socket");
        systemd.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        controller.run_with(move || {
            let mut command = Command::new(binary(program));
            command.env("NOTIFY_SOCKET", &socket);
            command
        });
        controller.launch();

        let mut said = [0; 64];
        let length = systemd.recv(&mut said).unwrap_or_else(|it| panic!("{it}:\n{}", controller.output()));
        assert_eq!(&said[..length], b"READY=1");
        assert_eq!(http::status(&own, "/health/live"), 200);
        let waits = "starting: it waits to join the other controllers\n".to_owned();
        assert_eq!(http::get(&own, "/health/ready"), Some((503, waits)));
    }
}
