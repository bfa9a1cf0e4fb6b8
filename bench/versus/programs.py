"""Fetches and compiles the peers and their load generators into the user's cache."""

import tempfile
import zlib
from collections.abc import Callable
from pathlib import Path

from processes import output
from scenarios import KAFKA, LIMIT, NATS, ROCKETMQ

HERE = Path(__file__).resolve().parent


def maven(source: Path, folder: Path) -> None:
    output("mvn", "-q", "-B", "-f", source, "dependency:copy-dependencies", f"-DoutputDirectory={folder}")


def java(source: Path, folder: Path) -> None:
    maven(source / "pom.xml", folder)
    output("javac", "-proc:none", "-cp", folder / "*", "-d", folder, source / "Load.java")


def go(source: Path, folder: Path) -> None:
    output("go", "build", "-C", source, "-buildvcs=false", "-o", folder, ".", "tool")


def rust(source: Path, folder: Path) -> None:
    output("rustc", "-O", "--edition=2024", "--out-dir", folder, source)


RECIPES: dict[str, tuple[Path, Callable[[Path, Path], None]]] = {
    ROCKETMQ: (HERE.parents[1] / "tests/interop/java/pom.xml", maven),
    KAFKA: (HERE / "kafka", java),
    NATS: (HERE / "nats", go),
    LIMIT: (HERE / "limit.rs", rust),
}


def installed(system: str) -> Path:
    """Returns the folder with a system's programs. Its name has a checksum, so changed sources are built anew."""
    source, build = RECIPES[system]
    files = sorted(source.glob("*.*")) if source.is_dir() else [source]
    checksum = zlib.crc32(b"".join(it.read_bytes() for it in files))
    folder = Path.home() / f".cache/baton/versus-{system.lower()}-{checksum:08x}"
    if not folder.exists():
        print(f"installing {system} in {folder}")
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as aside:
            build(source, Path(aside))
            Path(aside).rename(folder)
    return folder
