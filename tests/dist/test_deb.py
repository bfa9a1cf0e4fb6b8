"""The .deb, installed into an overlay over this machine's root. The test starts the units in systemd's place."""

import re
import socket
import subprocess
from contextlib import closing
from http.client import HTTPConnection

from harness import TIMEOUT, IsolatedTest, get, package, run, wait

DEB = "baton_*.deb"


class Deb(IsolatedTest):
    def install(self) -> None:
        self.root = self.folder / "root"
        for folder in ("root", "upper", "work"):
            (self.folder / folder).mkdir()
        layers = f"lowerdir=/,upperdir={self.folder}/upper,workdir={self.folder}/work,volatile"
        run("mount", "-t", "overlay", "-o", layers, "root", self.root)
        self.addCleanup(run, "umount", "--lazy", self.root)
        for folder in ("dev", "proc", "run"):
            run("mount", "--bind", f"/{folder}", self.root / folder)
        run("cp", package(DEB), self.root / "baton.deb")
        # Images of Debian leave out man pages.
        self.type("dpkg --path-include='/*' --install baton.deb")

    def type(self, line: str) -> str:
        return run("chroot", self.root, "bash", "-ec", line, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})

    def setting(self, unit: str, key: str) -> list[str]:
        return re.findall(f"(?m)^{key}=(.*)", (self.root / "lib/systemd/system" / unit).read_text())

    def start_unit(self, unit: str, *sockets: socket.socket) -> subprocess.Popen[bytes]:
        [user], [command] = self.setting(unit, "User"), self.setting(unit, "ExecStart")
        descriptors = [it.fileno() for it in sockets]
        moves = " ".join(f"{3 + i}<&{it}" for i, it in enumerate(descriptors))
        line = f"HOME=~{user} LISTEN_PID=$$ LISTEN_FDS={len(sockets)} exec {command} {moves}"
        return self.start(unit, "chroot", f"--userspec={user}", self.root, "bash", "-c", line, pass_fds=descriptors)

    def test_lintian_finds_nothing(self) -> None:
        self.assertEqual(run("lintian", "--fail-on", "error,warning", package(DEB)), "")

    def test_from_installation_to_purge(self) -> None:
        self.install()
        self.assertNotIn("mq", self.type("systemd-analyze verify $(dpkg -L baton | grep systemd/system/) 2>&1"))
        sockets = [socket.create_server(("", int(it))) for it in self.setting("mqbroker.socket", "ListenStream")]
        for it in sockets:
            self.addCleanup(it.close)
        servers = [self.start_unit("mqnamesrv.service"), self.start_unit("mqcontroller.service")]
        servers.insert(0, self.start_unit("mqproxy.service"))
        broker = self.start_unit("mqbroker.service", *sockets)
        for port in (9876, 9878, 10911, 8080):
            wait(f"port {port}", get, f"http://127.0.0.1:{port}/health/ready")
        self.type("baton send orders hello; mqadmin sendMessage -n 127.0.0.1:8080 -t orders -p proxied | grep SEND_OK")
        self.type("mqadmin updateBrokerConfig -b 127.0.0.1:10911 -k fileReservedTime -v 7")

        self.assertEqual(self.setting("mqbroker.service", "Requires"), ["mqbroker.socket"])
        self.assertEqual(self.setting("mqbroker.service", "Restart"), ["always"])
        broker.kill()
        broker.wait()
        with closing(HTTPConnection("127.0.0.1", 10911, timeout=TIMEOUT)) as connection:
            connection.request("GET", "/health/live")
            servers.insert(0, self.start_unit("mqbroker.service", *sockets))
            self.assertEqual(connection.getresponse().status, 200)
        wait("the message", lambda: "hello" in self.type("baton tail orders --no-follow || true"))

        self.type("dpkg --install baton.deb; grep -x fileReservedTime=7 /etc/baton/broker.conf")
        self.assertEqual(self.type("stat -c '%U %a' /etc/baton /etc/baton/namesrv.conf"), "baton 755\nbaton 600\n")
        for server in servers:
            server.terminate()
            self.assertEqual(server.wait(TIMEOUT), 0)
        self.type("systemctl enable mqbroker; test -L /etc/systemd/system/sockets.target.wants/mqbroker.socket")
        self.type("dpkg --purge baton; test ! -e /etc/baton; test -d /var/lib/baton/broker/commitlog")
        self.assertEqual(self.type("find /etc/systemd /usr/bin -name 'mqbroker*'"), "")

    def test_an_upgrade_asks_who_gets_in_unless_a_file_says_it(self) -> None:
        self.install()
        # If the package's own files had the key, an upgraded server would start, and cut off its clients.
        self.assertIn("add trustedNetworks", self.type("dpkg --install baton.deb 2>&1"))
        self.type("echo trustedNetworks= >>/etc/baton/broker.conf")
        self.assertNotIn("trustedNetworks", self.type("dpkg --install baton.deb 2>&1"))

    def test_the_units_run_what_init_writes_and_a_purge_leaves_only_the_secret(self) -> None:
        self.install()
        self.type("ip address add 10.0.0.1/32 dev lo")
        self.addCleanup(run, "ip", "address", "delete", "10.0.0.1/32", "dev", "lo")
        systemctl = self.root / "usr/sbin/systemctl"
        systemctl.write_text('#!/bin/sh\necho "$@" >>/systemctl.log\n')
        systemctl.chmod(0o755)
        (self.root / "run/systemd/system").mkdir(parents=True)
        self.addCleanup(run, "rm", "-r", "/run/systemd")
        self.type("baton init --hosts 10.0.0.1,10.0.0.2,10.0.0.3; grep 'enable --now mqnamesrv mqbroker' systemctl.log")
        self.type("setpriv --reuid nobody test -r /etc/baton/ca.pem -a ! -r /etc/baton/secret")
        self.type("setpriv --reuid baton sh -ec 'cd /etc/baton; cp -p secret next; mv next secret'")
        servers = [self.start_unit("mqbroker.service"), self.start_unit("mqnamesrv.service")]
        for port in (9876, 10911):
            wait(f"port {port}", get, f"https://10.0.0.1:{port}/health/live")
        for server in servers:
            server.kill()
        self.assertEqual(self.type("dpkg --purge baton >/dev/null; ls /etc/baton"), "secret\n")

    def test_man_pages_and_completion(self) -> None:
        self.install()
        for page, option in {"baton": "--no-follow", "mqbroker": "--supervised", "mqadmin": "--writeQueueNums"}.items():
            self.assertIn(option, self.type(f"man {page}"))
        self.assertRegex(self.type("man baton"), "(?s)baton init.*--hosts.*baton rotate-secret")
        completions = {
            "baton rot": "rotate-secret",
            "baton init --hosts": "--hosts",
            "baton ta": "tail",
            "baton tail orders --no": "--no-follow",
            "mqbroker --sup": "--supervised",
            "mqadmin --tls switcho": "switchover",
            "mqadmin updateTopic --write": "--writeQueueNums",
        }
        for line, expected in completions.items():
            program, *rest = line.split()
            script = f". /usr/share/bash-completion/completions/{program}; COMP_WORDS=({line}) COMP_CWORD={len(rest)}"
            self.assertEqual(self.type(f"{script}; _baton {program} {rest[-1]}; echo -n ${{COMPREPLY[*]}}"), expected)
