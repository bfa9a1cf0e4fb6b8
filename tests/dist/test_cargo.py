"""Cargo's own ways to Baton. BATON_CARGO_TARGET names a target folder whose dependencies may be reused."""

import json
import os
import shutil
from pathlib import Path

from harness import CHECKOUT, Test, run, wait

PROGRAMS = ["baton", "mqadmin", "mqbench", "mqbroker", "mqcontroller", "mqnamesrv", "mqproxy"]


def remove_local_registries() -> None:
    """Removes what `cargo package` has unpacked of Baton's crates. The name of a local registry has no host."""
    home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    for registry in {crate.parent for crate in home.glob("registry/*/-*/baton-rocksdb-*")}:
        shutil.rmtree(registry)


class Cargo(Test):
    def setUp(self) -> None:
        super().setUp()
        self.target = Path(os.environ.get("BATON_CARGO_TARGET", self.folder / "target"))

    def cargo(self, *arguments: str | Path, cwd: Path) -> str:
        env = {key: it for key, it in os.environ.items() if not key.startswith("ROCKSDB_")}
        return run("cargo", *arguments, "--locked", "--target-dir", self.target, cwd=cwd, env=env, timeout=None)

    def test_install(self) -> None:
        """Installs the last commit, outside of the checkout and its .cargo/config.toml."""
        source = ["--git", CHECKOUT.as_uri(), "--rev", run("git", "rev-parse", "HEAD", cwd=CHECKOUT).strip(), "baton"]
        said = self.cargo(
            "install", *source, "--debug", "--root", self.folder, "--message-format=json", cwd=self.folder
        )
        scripts = [it for it in map(json.loads, said.splitlines()) if it["reason"] == "build-script-executed"]
        [rocksdb] = (Path(it["out_dir"]) for it in scripts if "librocksdb-sys" in it["package_id"])
        self.assertEqual(list(rocksdb.rglob("*.[oa]")), [], "librocksdb-sys has compiled C++")

        baton = self.folder / "bin/baton"
        self.assertCountEqual(os.listdir(baton.parent), PROGRAMS)
        self.start("dev", baton, "dev", "--port", "0", "--dir", self.folder / "dev")
        [ports] = wait("the ports", lambda: [it for it in self.log("dev").splitlines() if it.startswith("{")])
        env = {"NAMESRV_ADDR": json.loads(ports)["namesrv"]}
        run(baton, "send", "orders", "hello", env=env)
        self.assertIn("hello", run(baton, "tail", "orders", "--no-follow", env=env))
        # Its controllers use RocksDB.
        report = run(baton, "demo", "--before", "1s", "--after", "1s", "--json", cwd=self.folder)
        self.assertEqual(json.loads(report.splitlines()[-1])["lost"], 0)

    def test_package(self) -> None:
        """Cargo also builds each crate that may be published from its archive."""
        crates = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1", cwd=CHECKOUT))["packages"]
        published = [f"--package={crate['name']}" for crate in crates if crate["publish"] != []]
        # Cargo takes the archives for releases, which never change. So it would build on those of the last run.
        remove_local_registries()
        self.addCleanup(remove_local_registries)
        self.cargo("clean", *published, cwd=CHECKOUT)
        self.cargo("package", *published, "--allow-dirty", cwd=CHECKOUT)
        archive = max(self.target.glob("package/client-*.crate"), key=lambda it: it.stat().st_mtime)
        self.assertIn("/examples/", run("tar", "-tf", archive))
