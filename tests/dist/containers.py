"""Runs the image under runc, without capabilities."""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from harness import TIMEOUT, package, run, wait
from network import Network

IMAGE = "baton-*-image-*.tar.gz"
STORE = "/home/rocketmq/store"


class Engine:
    def __init__(self, network: Network) -> None:
        self.network, self.test = network, network.test
        saved, self.root = self.test.folder / "image", self.test.folder / "root"
        saved.mkdir()
        self.root.mkdir()
        run("tar", "-xf", package(IMAGE), "-C", saved)
        [manifest] = json.loads((saved / "manifest.json").read_text())
        for layer in manifest["Layers"]:
            run("tar", "--numeric-owner", "-xf", saved / layer, "-C", self.root)
        self.tag = manifest["RepoTags"][0].split("/")[-1]
        self.config = json.loads((saved / manifest["Config"]).read_text())["config"]
        self.env = dict(it.split("=", 1) for it in self.config["Env"])
        (self.root / "etc/resolv.conf").write_text(f"nameserver {network.gateway}\n")

    def on_host(self, program: str, *arguments: str, status: int | None = 0, **env: Path) -> str:
        """Runs a program of the image outside of any container."""
        return run(f"{self.root}{self.env['ROCKETMQ_HOME']}/lib/{program}", *arguments, status=status, env=env)

    def volume(self, name: str, target: str) -> Path:
        """A named volume begins as a copy of the image's folder, with its owner."""
        folder = self.test.folder / f"volume-{name}"
        if not folder.exists():
            run("cp", "-a", f"{self.root}{target}", folder)
        return folder


class Container:
    def __init__(
        self,
        engine: Engine,
        name: str,
        *command: str,
        entrypoint: Sequence[str] | None = None,
        env: Mapping[str, str] | None = None,
        volumes: Mapping[str, Path] | None = None,
        read_only: bool = False,
        host: str | None = None,
    ) -> None:
        self.test, self.host = engine.test, host or engine.network.add_host()
        self.id = f"{name}-{os.urandom(4).hex()}"
        engine.network.names[name] = [self.host]
        bundle = self.test.folder / self.id
        for folder in ("root", "upper", "work"):
            (bundle / folder).mkdir(parents=True)
        layers = f"lowerdir={engine.root},upperdir={bundle}/upper,workdir={bundle}/work,volatile"
        run("mount", "-t", "overlay", "-o", layers, "image", bundle / "root")
        self.test.addCleanup(run, "umount", bundle / "root")

        user, group = map(int, engine.config["User"].split(":"))
        mounts: list[dict[str, Any]] = [
            {"destination": "/proc", "type": "proc", "source": "proc"},
            {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
            {"destination": "/dev/shm", "type": "tmpfs", "source": "shm", "options": ["mode=1777", "size=64m"]},
            *({"destination": to, "source": str(it), "options": ["bind"]} for to, it in (volumes or {}).items()),
        ]
        namespaces = [{"type": it} for it in ("pid", "mount", "uts", "ipc")]
        config = {
            "ociVersion": "1.0.2",
            "hostname": name,
            "root": {"path": "root", "readonly": read_only},
            "mounts": mounts,
            "process": {
                "args": [*(entrypoint or engine.config["Entrypoint"]), *command],
                "env": [f"{key}={value}" for key, value in {**engine.env, **(env or {})}.items()],
                "cwd": engine.config["WorkingDir"],
                "user": {"uid": user, "gid": group},
                "capabilities": {},
                "noNewPrivileges": True,
            },
            "linux": {"namespaces": [*namespaces, {"type": "network", "path": f"/run/netns/{self.host}"}]},
        }
        (bundle / "config.json").write_text(json.dumps(config))
        self.process = self.test.start(
            self.id, "runc", "run", "--bundle", bundle, "--pid-file", bundle / "pid", self.id
        )
        self.test.addCleanup(run, "runc", "delete", "--force", self.id, status=None)
        wait(f"the start of {name}", lambda: (bundle / "pid").exists() or not self.is_running())
        assert (bundle / "pid").exists(), self.log()
        self.pid = int((bundle / "pid").read_text())

    def is_running(self) -> bool:
        return self.process.poll() is None

    def log(self) -> str:
        return self.test.log(self.id)

    def wait_for(self, text: str, times: int = 1) -> None:
        wait(f"`{text}` from {self.id}", lambda: self.log().count(text) >= times or not self.is_running())
        assert self.log().count(text) >= times, self.log()

    def exec(self, *command: str, status: int | None = 0) -> str:
        return run("runc", "exec", self.id, *command, status=status)

    def stop(self, signal: str = "TERM") -> int:
        run("runc", "kill", self.id, signal)
        return self.process.wait(TIMEOUT)
