"""Keeps the runs of each case in a file, so that a comparison can be made in parts, and goes on where it has ended."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

from scenarios import Case, Figure


@dataclass
class Run:
    # The checksum of the program, or of the sources that name a peer's version.
    build: str
    seconds: float
    rate: float
    mib_per_s: float
    p50_ms: float
    p99_ms: float
    # Why the figures cannot be taken as they are.
    flaws: list[str]


class Results:
    def __init__(self, out: Path) -> None:
        self.folder = out / "runs"

    def path(self, case: Case) -> Path:
        parts = [case.scenario.name, case.setup.system, case.setup.variant]
        return self.folder / f"{'-'.join(filter(None, parts)).lower()}.json"

    def runs(self, case: Case) -> list[Run]:
        path = self.path(case)
        return [Run(**it) for it in json.loads(path.read_text())] if path.exists() else []

    def save(self, case: Case, runs: list[Run]) -> None:
        self.folder.mkdir(exist_ok=True)
        aside = self.folder / "unfinished"
        aside.write_text(json.dumps([asdict(it) for it in runs], indent=1))
        aside.replace(self.path(case))

    def rounds(self, case: Case, figure: Figure) -> list[float]:
        return [getattr(run, figure) for run in self.runs(case)]

    def median(self, case: Case, figure: Figure) -> float:
        return median(self.rounds(case, figure))
