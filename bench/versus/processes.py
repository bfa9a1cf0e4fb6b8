"""Runs programs, and reads what they have used."""

import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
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


def wait_until[T](what: str, condition: Callable[[], T], pause: float = 0.1) -> T:
    deadline, why = time.monotonic() + 120, ""
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except Failure as failure:
            why = f": {failure}"
        time.sleep(pause)
    raise Failure(f"waited for two minutes until {what}{why}")


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def cpu_seconds(stats: Iterable[Path], name: str) -> float:
    """Adds up the /proc/…/stat of the threads whose name contains `name`."""
    ticks = 0
    for stat in stats:
        with suppress(FileNotFoundError, ProcessLookupError):
            head, _, fields = stat.read_text().rpartition(")")
            if name in head:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def disk_use(folders: Iterable[Path]) -> int:
    blocks = 0
    for folder, _, names in (entry for it in folders for entry in os.walk(it)):
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.lstat(os.path.join(folder, name)).st_blocks
    return blocks * 512
