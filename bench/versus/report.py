"""Turns the results into Markdown tables."""

from collections.abc import Iterable, Iterator
from statistics import median

from results import Results
from scenarios import BATON, ROWS, Case, Figure, Row

LEGEND = """\
Three replicas, and bodies of 1 KiB unless a row says otherwise. Baton has its default settings. 4x16 means four
producers with 16 sends in flight each. A ratio is that of two medians, with the lowest and highest ratio of a round.
With a consumer the figures are those of the receipts, and `-1000` means 1,000 sends a second. A slowed sync takes 2 ms
more than the disk needs, and `slow-sync` is one such sync alone. In `slave-20ms` each sync of one slave takes 20 ms
more, from 2 s before the run on, and in `master-20ms` of the master from 10 s before. In `stalls-1000` one sync of a
slave takes 200 ms more every 1.5 s, from 10 s before.
"""
FIGURES: dict[Figure, str] = {"rate": "a second", "mib_per_s": "MiB/s", "p50_ms": "p50, ms", "p99_ms": "p99, ms"}


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def spread(middle: float, rounds: list[float]) -> str:
    return f"{number(middle)} ({number(min(rounds))}–{number(max(rounds))})"


def table(rows: Iterable[list[str]]) -> str:
    head, *body = rows
    widths = [max(map(len, column)) for column in zip(head, *body, strict=True)]
    lines = [head, ["-" * it for it in widths], *body]
    return "".join(f"| {' | '.join(map(str.ljust, it, widths, strict=True))} |\n" for it in lines)


def remarks(results: Results, row: Row, other: Case) -> Iterator[str]:
    if missing := [case.setup.system for case in row.others if not results.runs(case)]:
        yield f"without {', '.join(dict.fromkeys(missing))}"
    runs = [(case, run) for case in (Case(row.scenario), other) for run in results.runs(case)]
    yield from dict.fromkeys(f"{case.setup.system}: {flaw}" for case, run in runs for flaw in run.flaws)
    if len({run.build for case, run in runs if case.setup.system == BATON}) > 1:
        yield "two builds of Baton"
    if len({run.seconds for _, run in runs}) > 1:
        yield "runs of different lengths"


def ratio_line(results: Results, row: Row) -> list[str]:
    target = "" if row.target is None else f"{'≤' if row.is_upper_limit() else '≥'} {row.target:g}"
    ours, others = results.rounds(Case(row.scenario), row.figure), [it for it in row.others if results.runs(it)]
    if not (ours and others):
        return [row.title, row.scenario.name, "", "", target, "not measured", ""]
    other = max(others, key=lambda case: results.median(case, row.figure))
    theirs = results.rounds(other, row.figure)
    ratio = median(ours) / median(theirs)
    # One side may have had more rounds. Then the ratio of the medians can lie beyond those of the common rounds.
    measured = spread(ratio, [ratio, *(own / their for own, their in zip(ours, theirs, strict=False))])
    outcome = ""
    if row.target is not None:
        is_reached = ratio <= row.target if row.is_upper_limit() else ratio >= row.target
        outcome = "reached" if is_reached else "missed"
    side = other.scenario.name if other.setup.system == BATON else str(other.setup)
    return [row.title, row.scenario.name, side, measured, target, outcome, "; ".join(remarks(results, row, other))]


def ratios(results: Results) -> Iterator[list[str]]:
    yield ["Baton's", "scenario", "other side", "ratio", "target", "result", "remarks"]
    yield from (ratio_line(results, row) for row in ROWS)


def figures(results: Results) -> Iterator[list[str]]:
    yield ["scenario", "system", *FIGURES.values(), "rounds", "build", "flaws"]
    cases = list(dict.fromkeys(case for row in ROWS for case in row.cases()))
    scenarios = [case.scenario for case in cases]
    for case in sorted(cases, key=lambda case: scenarios.index(case.scenario)):
        if runs := results.runs(case):
            spreads = [spread(results.median(case, figure), results.rounds(case, figure)) for figure in FIGURES]
            flaws = "; ".join(dict.fromkeys(flaw for run in runs for flaw in run.flaws))
            rounds = f"{len(runs)} × {runs[0].seconds:g} s"
            yield [case.scenario.name, str(case.setup), *spreads, rounds, runs[0].build, flaws]


def tables(results: Results) -> str:
    own = [case for row in ROWS for case in row.cases() if case.setup.system == BATON]
    builds = {run.build for case in own for run in results.runs(case)}
    warning = [f"**The rows come from {len(builds)} builds of Baton.**\n"] if len(builds) > 1 else []
    return "\n".join([LEGEND, table(figures(results)), table(ratios(results)), *warning])
