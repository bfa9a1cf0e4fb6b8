"""Fetches and compiles the peers, their load generators and tests/preload into the user's cache."""

import tempfile
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path

from processes import output
from scenarios import KAFKA, LIMIT, NATS, ROCKETMQ

HERE = Path(__file__).resolve().parent
PRELOAD = "preload"


def maven(source: Path, folder: Path) -> None:
    output("mvn", "-q", "-B", "-f", source, "dependency:copy-dependencies", f"-DoutputDirectory={folder}")


def java(source: Path, folder: Path) -> None:
    maven(source / "pom.xml", folder)
    output("javac", "-proc:none", "-cp", folder / "*", "-d", folder, source / "Load.java")


def go(source: Path, folder: Path) -> None:
    output("go", "build", "-C", source, "-buildvcs=false", "-o", folder, ".", "tool")


def rust(source: Path, folder: Path) -> None:
    output("rustc", "-O", "--edition=2024", "--out-dir", folder, source)


def preload(source: Path, folder: Path) -> None:
    output("cargo", "build", "--manifest-path", source.parent / "Cargo.toml", "--target-dir", folder)


RECIPES: dict[str, tuple[Path, Callable[[Path, Path], None]]] = {
    ROCKETMQ: (HERE.parents[1] / "tests/interop/java/pom.xml", maven),
    KAFKA: (HERE / "kafka", java),
    NATS: (HERE / "nats", go),
    LIMIT: (HERE / "limit.rs", rust),
    PRELOAD: (HERE.parents[1] / "tests/preload/src", preload),
}


def checksum(files: Iterable[Path]) -> str:
    return f"{zlib.crc32(b''.join(it.read_bytes() for it in files)):08x}"


def version(system: str) -> str:
    source = RECIPES[system][0]
    return checksum(sorted(source.glob("*.*")) if source.is_dir() else [source])


def installed(system: str) -> Path:
    """Returns the folder with a system's programs. Its name has a checksum, so changed sources are built anew."""
    source, build = RECIPES[system]
    folder = Path.home() / f".cache/baton/versus-{system.lower()}-{version(system)}"
    if not folder.exists():
        print(f"installing {system} in {folder}")
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as aside:
            build(source, Path(aside))
            Path(aside).rename(folder)
    return folder
