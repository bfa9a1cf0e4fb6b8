"""Runs commands and waits for conditions."""

import base64
import os
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[2]
TIMEOUT = 180
# A kubelet checks no certificate either.
ANY_CERTIFICATE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
ANY_CERTIFICATE.check_hostname, ANY_CERTIFICATE.verify_mode = False, ssl.CERT_NONE


class Test(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="baton-dist-"))
        self.folder.chmod(0o755)
        if not os.environ.get("BATON_KEEP"):
            self.addCleanup(shutil.rmtree, self.folder)

    def start(self, name: str, *command: str | Path, **options: Any) -> subprocess.Popen[bytes]:
        """Runs a command until the test ends."""
        options.setdefault("stdin", subprocess.DEVNULL)
        with open(self.folder / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def log(self, name: str) -> str:
        return read(self.folder / f"{name}.log")

    def run_python_example(self, endpoint: str, home: Path = CHECKOUT) -> None:
        example = home / "examples/python/orders.py"
        said = run(os.environ["BATON_SDK_PYTHON"], example, endpoint, env={"HOME": self.folder})
        self.assertIn("received one tea", said)


class IsolatedTest(Test):
    """Uses fixed ports, mounts and mqshutdown, so it runs only in the namespaces of run.sh."""

    def setUp(self) -> None:
        self.assertEqual((os.getppid(), socket.if_nameindex()), (1, [(1, "lo")]), "start this test with run.sh")
        super().setUp()


def package(pattern: str) -> Path:
    found = list(Path(os.environ["BATON_DIST"]).glob(pattern))
    assert found, f"{os.environ['BATON_DIST']} has no {pattern}: run `make dist image`"
    return max(found, key=lambda it: it.stat().st_mtime)


def run(*command: str | Path, status: int | None = 0, **options: Any) -> str:
    """Returns stdout, and also stderr unless the command has to succeed."""
    done = subprocess.run(command, capture_output=True, text=True, **{"timeout": TIMEOUT, "input": "", **options})
    assert status in (None, done.returncode), f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return str(done.stdout if status == 0 else done.stdout + done.stderr)


def read(path: Path) -> str:
    with suppress(FileNotFoundError, ProcessLookupError):
        return path.read_text(errors="replace")
    return ""


def wait[T](what: str, condition: Callable[..., T | None], *arguments: object) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (found := condition(*arguments)):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.2)
    return found


def get(url: str, timeout: float = 5, login: str = "", tls: ssl.SSLContext = ANY_CERTIFICATE) -> str | None:
    """The body of an answer with status 200. A login is NAME:PASSWORD."""
    scheme, _, host, path = url.split("/", 3)
    connection = HTTPSConnection(host, context=tls) if scheme == "https:" else HTTPConnection(host)
    connection.timeout = timeout
    with suppress(OSError, HTTPException), closing(connection):
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        connection.request("GET", f"/{path}", headers=headers)
        answer = connection.getresponse()
        return answer.read().decode() if answer.status == 200 else None
    return None


def children(parent: int) -> list[int]:
    return [int(it) for it in run("ps", "-o", "pid=", "--ppid", str(parent), status=None).split()]


def assert_port_outlives_broker(supervisor: int, host: str) -> None:
    """Connects while no broker lives, and expects the next one to answer on that connection."""
    [broker] = children(supervisor)
    os.kill(supervisor, signal.SIGSTOP)
    os.kill(broker, signal.SIGKILL)
    wait("the broker's death", lambda: "zombie" in read(Path(f"/proc/{broker}/status")))
    with closing(HTTPConnection(host, 10911, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/health/live")
        os.kill(supervisor, signal.SIGCONT)
        assert connection.getresponse().status == 200
    wait("the next broker", get, f"http://{host}:10911/health/in-sync")
