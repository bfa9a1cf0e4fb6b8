"""Runs programs, and reads what they have used."""

import os
import resource
import socket
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path


class Failure(Exception):
    """Ends the comparison with a message."""


def output(*command: object, timeout: float = 900) -> str:
    words = [str(it) for it in command]
    try:
        run = subprocess.run(words, capture_output=True, text=True, timeout=timeout)
    except FileNotFoundError:
        raise Failure(f"{words[0]} is missing: install it, or choose other systems with ONLY=") from None
    except subprocess.TimeoutExpired as error:
        raise Failure(error) from None
    if run.returncode:
        raise Failure(f"`{' '.join(words)}` failed:\n{run.stdout}{run.stderr}")
    return run.stdout


def wait_until(what: str, condition: Callable[[], object], pause: float = 0.1) -> None:
    deadline, why = time.monotonic() + 120, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except Failure as failure:
            why = f": {failure}"
        time.sleep(pause)
    raise Failure(f"waited for two minutes until {what}{why}")


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@cache
def can_raise_priority() -> bool:
    return subprocess.run(["chrt", "-i", "0", "chrt", "-o", "0", "true"], capture_output=True).returncode == 0


def cpu_seconds(stats: Iterable[Path], name: str = "") -> float:
    """Adds up the /proc/…/stat of processes or threads whose name contains `name`."""
    ticks = 0
    for stat in stats:
        with suppress(FileNotFoundError, ProcessLookupError):
            head, _, fields = stat.read_text().rpartition(")")
            if name in head:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def own_cpu_seconds() -> float:
    """Returns the processor time of this process and of the programs that have ended."""
    usages = map(resource.getrusage, [resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN])
    return sum(it.ru_utime + it.ru_stime for it in usages)


def read_bytes(pids: Iterable[int]) -> int:
    """Adds up what these processes have had the disk read."""
    lines = (line for pid in pids for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith("read_bytes:"))


def disk_use(folders: Iterable[Path]) -> int:
    blocks = 0
    for folder, _, names in (entry for it in folders for entry in os.walk(it)):
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.lstat(os.path.join(folder, name)).st_blocks
    return blocks * 512
