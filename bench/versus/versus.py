"""`make versus`: compares Baton with NATS JetStream, Kafka, RocketMQ and the machine's durable limit."""

import argparse
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import report
from measure import Comparison
from processes import Failure, output, wait_until
from programs import checksum, installed, version
from results import Results
from scenarios import BATON, DISK, ROWS, Case
from systems import SYSTEMS

# Large bodies take the most: about this much for each second of a run, on three replicas.
BYTES_A_SECOND = 2.5e9
# What the replicas reserve before they write.
RESERVED_BYTES = 7e9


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


def select(only: str) -> list[Case]:
    """Naming no scenario selects all rows, and naming no system all systems. Both sides of a row are measured."""
    words = set(only.lower().replace(",", " ").split())
    names = {name.lower() for name in SYSTEMS if name != DISK}
    known = names | {name for row in ROWS for name in (row.scenario.name, row.group)}
    if words - known:
        raise Failure(f"ONLY has {', '.join(sorted(words - known))}: want some of {', '.join(sorted(known))}")
    rows = [row for row in ROWS if words & {row.scenario.name, row.group}] or ROWS
    systems = (words & names or names) | {BATON.lower(), DISK}
    return list(dict.fromkeys(case for row in rows for case in row.cases() if case.setup.system.lower() in systems))


def in_namespaces(out: Path, seconds: float) -> int:
    """Runs this program again where there is only loopback, and where all servers end with it."""
    out.mkdir(parents=True, exist_ok=True)
    if shutil.disk_usage(out).free < (needed := RESERVED_BYTES + BYTES_A_SECOND * seconds):
        raise Failure(f"{out} needs {needed / 1e9:.0f} GB of free space: choose another folder with OUT=")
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
    # A build during the comparison must not change what is measured.
    copy = shutil.copy(program, stores / "baton")
    for name in ["mqnamesrv", "mqbroker", "mqproxy", "mqadmin", "mqbench"]:
        (stores / name).symlink_to(copy)


def compare(args: argparse.Namespace, cases: list[Case]) -> None:
    builds = {name: version(kind.programs[0]) for name, kind in SYSTEMS.items() if kind.programs}
    builds[BATON] = checksum([args.stores / "baton"])
    results = Results(args.out)
    try:
        Comparison(args.rounds, args.seconds, args.warm, args.stores, results, builds).measure(cases)
    finally:
        text = report.tables(results)
        (args.out / "versus.md").write_text(text)
    print(f"\n{text}\nThe tables and each run are in {args.out}.")


def main() -> None:
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    args = arguments()
    cases = select(args.only)
    if not args.stores:
        for name in sorted({name for case in cases for name in SYSTEMS[case.setup.system].programs}):
            installed(name)
        sys.exit(in_namespaces(args.out, args.seconds))
    set_up(args.program, args.stores)
    compare(args, cases)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"versus: {failure}")
