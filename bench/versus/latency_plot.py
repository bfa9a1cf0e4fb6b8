"""Plots the time from send to receipt against the rate, with a line for each system and each way to consume."""

import math
from collections.abc import Iterator
from statistics import median

from measure import Run
from scenarios import BATON, SCENARIOS

LEFT, TOP, WIDTH, HEIGHT = 64, 64, 600, 320
OWN_COLORS = {"pull": "#0969da", "pop": "#54aeff", "grpc": "#8250df"}
PEER_COLORS = {"RocketMQ": "#bc4c00", "Kafka": "#1f2328", "NATS": "#1a7f37"}
Point = tuple[float, float]


def lines(runs: list[Run]) -> dict[tuple[str, str], list[Point]]:
    """Returns the medians of rate and p99, by the title and color of their line."""
    found: dict[tuple[str, str], list[Point]] = {}
    for scenario in (each for each in SCENARIOS if each.group in ("latency", "consumers") and each.queues == 8):
        for system in (BATON, *scenario.peers):
            own = [run for run in runs if (run.scenario, run.system) == (scenario.name, system)]
            consumer = scenario.consumer or ""
            line = (f"{BATON}, {consumer}", OWN_COLORS[consumer]) if system == BATON else (system, PEER_COLORS[system])
            if own:
                point = median(run.rate for run in own), median(run.p99_ms for run in own)
                found.setdefault(line, []).append(point)
    return found


def decades(values: list[float]) -> range:
    return range(math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 2)


def position(value: float, axis: range) -> float:
    """From 0 to 1."""
    return (math.log10(value) - axis.start) / (len(axis) - 1)


def shapes(found: dict[tuple[str, str], list[Point]]) -> Iterator[str]:
    rates = decades([rate for points in found.values() for rate, _ in points])
    latencies = decades([latency for points in found.values() for _, latency in points])

    def x(rate: float) -> str:
        return f"{LEFT + position(rate, rates) * WIDTH:.1f}"

    def y(latency: float) -> str:
        return f"{TOP + (1 - position(latency, latencies)) * HEIGHT:.1f}"

    for rate in (10.0**power for power in rates):
        yield f'<path d="M{x(rate)} {TOP}v{HEIGHT}" stroke="#d0d7de"/>'
        yield f'<text x="{x(rate)}" y="{TOP + HEIGHT + 18}" text-anchor="middle">{rate:,.0f}/s</text>'
    for latency in (10.0**power for power in latencies):
        yield f'<path d="M{LEFT} {y(latency)}h{WIDTH}" stroke="#d0d7de"/>'
        yield f'<text x="{LEFT - 6}" y="{y(latency)}" text-anchor="end">{latency:g} ms</text>'
    for row, ((title, color), points) in enumerate(found.items()):
        corners = " ".join(f"{x(rate)},{y(latency)}" for rate, latency in sorted(points))
        yield f'<polyline points="{corners}" fill="none" stroke="{color}" stroke-width="2"/>'
        yield from (f'<circle cx="{x(rate)}" cy="{y(latency)}" r="3" fill="{color}"/>' for rate, latency in points)
        yield f'<text x="{LEFT + WIDTH + 24}" y="{TOP + 12 + 20 * row}" fill="{color}">{title}</text>'


def plot(runs: list[Run]) -> str | None:
    """None if no run has had a consumer."""
    if not (found := lines(runs)):
        return None
    head = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 816 420" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        '<text x="16" y="26" font-size="16" font-weight="bold">p99 from send to receipt (less is better)</text>',
        '<text x="16" y="46">Three replicas, 1 KiB. One point of each line has 4 × 16 sends in flight.</text>',
    ]
    return "\n".join([*head, *shapes(found), "</svg>\n"])
