"""`make versus`: measures Baton, RocketMQ, Kafka, NATS JetStream and the machine's limit in one run."""

import argparse
import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from dataclasses import asdict
from itertools import groupby
from pathlib import Path

import latency_plot
import report
from measure import DISK_LIMIT, Comparison
from processes import Failure, output, wait_until
from programs import RECIPES, installed
from scenarios import BATON, SCENARIOS, Scenario
from systems import SYSTEMS, System


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="an optimized baton")
    parser.add_argument("out", type=Path, help="folder for the results, and for the stores during the run")
    parser.add_argument("--rounds", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True, help="length of one run")
    parser.add_argument("--warm", type=float, required=True, help="cap of each warm-up of a JVM, in seconds")
    parser.add_argument("--only", default="", help="names of scenarios, their groups and systems")
    parser.add_argument("--stores", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not (args.rounds >= 1 and 0.1 <= args.seconds <= 600 and args.warm >= 0):
        raise Failure("want ROUNDS of at least 1, SECONDS from 0.1 to 600, and WARM of at least 0")
    if not (args.program.is_file() and os.access(args.program, os.X_OK)):
        raise Failure(f"{args.program} is no program: give PROGRAM= the path of an optimized baton")
    return args


def select(only: str) -> tuple[list[Scenario], list[type[System]]]:
    """Naming no scenario selects all of them, and so does naming no system. Baton always takes part."""
    words = set(only.lower().replace(",", " ").split())
    names = {it.name.lower() for it in SYSTEMS}
    known = names | {name for it in SCENARIOS for name in (it.name, it.group)}
    if words - known:
        raise Failure(f"ONLY has {', '.join(sorted(words - known))}: want some of {', '.join(sorted(known))}")
    scenarios = [it for it in SCENARIOS if words & {it.name, it.group}] or SCENARIOS
    kinds = [it for it in SYSTEMS if it.name == BATON or it.name.lower() in (words & names or names)]
    return scenarios, [kind for kind in kinds if any(it.includes(kind.name) for it in scenarios)]


def in_namespaces(out: Path) -> int:
    """Runs this program again where there is only loopback, and where all servers end with it."""
    out.mkdir(parents=True, exist_ok=True)
    if shutil.disk_usage(out).free < DISK_LIMIT:
        raise Failure(f"{out} needs {DISK_LIMIT / 1e9:g} GB of free space: choose another folder with OUT=")
    unshare = ["unshare", "--net", "--uts", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid():
        unshare.append("--map-root-user")
    stores = tempfile.mkdtemp(prefix="stores-", dir=out.resolve())
    try:
        return subprocess.run([*unshare, sys.executable, "-Bu", *sys.argv, "--stores", stores]).returncode
    finally:
        # After a signal the servers may write for another moment.
        wait_until("the stores are deleted", lambda: output("rm", "-rf", stores) == "")


def set_up(program: Path, stores: Path) -> None:
    if os.getpid() != 1:
        raise Failure("--stores is only for the run inside the namespaces")
    output("ip", "link", "set", "lo", "up")
    # JVMs resolve the name of their host.
    socket.sethostname("localhost")
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for name in ["mqnamesrv", "mqbroker", "mqadmin", "mqbench"]:
        (stores / name).symlink_to(program.resolve())


def save(comparison: Comparison, out: Path) -> str:
    notes = [*comparison.warm_ups, f"The stores took up to {comparison.highest_disk_use / 1e9:.1f} GB."]
    text = "\n".join([report.tables(comparison.runs), *(f"- {it}" for it in notes), ""])
    (out / "versus.md").write_text(text)
    (out / "versus.json").write_text(json.dumps([asdict(it) for it in comparison.runs], indent=1))
    for name, (title, figure) in report.PLOTS.items():
        (out / f"versus-{name}.svg").write_text(report.plot(comparison.runs, title, figure))
    if plot := latency_plot.plot(comparison.runs):
        (out / "versus-receipt.svg").write_text(plot)
    return text


def compare(args: argparse.Namespace, scenarios: list[Scenario], kinds: list[type[System]]) -> None:
    comparison = Comparison(args.rounds, args.seconds, args.warm)
    # RocketMQ chooses how to flush when it starts.
    for flush, same_flush in groupby(scenarios, lambda it: it.flush):
        remaining = list(same_flush)
        comparison.systems = [kind(args.stores, flush) for kind in kinds]
        while remaining:
            group = [it for it in remaining if it.group == remaining[0].group]
            remaining = remaining[len(group) :]
            try:
                comparison.measure(group)
            finally:
                # A server that has ended is the better explanation of a failure.
                for system in comparison.systems:
                    system.check()
            text = save(comparison, args.out)
            for system in comparison.systems.copy():
                if not any(it.includes(system.name) for it in remaining):
                    system.stop()
                    comparison.systems.remove(system)
    print(f"\n{text}\nThe tables, each run and the plots are in {args.out}.")


def main() -> None:
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    args = arguments()
    scenarios, kinds = select(args.only)
    if not args.stores:
        for name in (it.name for it in kinds if it.name in RECIPES):
            installed(name)
        sys.exit(in_namespaces(args.out))
    set_up(args.program, args.stores)
    compare(args, scenarios, kinds)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"versus: {failure}")
