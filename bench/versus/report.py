"""Turns runs into Markdown tables and SVG plots."""

from collections.abc import Callable, Iterable, Iterator
from statistics import median

from measure import Run
from scenarios import BATON, BEST_PEER, BROKERS, DISK, LIMIT, SCENARIOS, Target

Figure = Callable[[Run], float]
PLOTS: dict[str, tuple[str, Figure]] = {
    "throughput": ("Messages per second (more is better)", lambda it: it.rate),
    "p99": ("p99 latency in ms (less is better)", lambda it: it.p99_ms),
    "cpu": ("Processor time of servers and load, µs per message (less is better)", lambda it: it.cpu_us),
}
COLORS = {BATON: "#0969da", LIMIT: "#d0d7de", DISK: "#d0d7de"}
NOT_STEADY = "A JVM with * was not steady when its warm-up ended."


def label(runs: list[Run], scenario: str, system: str) -> str:
    cap_hit = any(it.warm_cap_hit for it in runs if (it.scenario, it.system) == (scenario, system))
    return f"{system}*" if cap_hit else system


def values(runs: list[Run], figure: Figure) -> dict[str, dict[str, list[float]]]:
    """Returns a figure of each round, by scenario and system."""
    found: dict[str, dict[str, list[float]]] = {}
    for run in runs:
        found.setdefault(run.scenario, {}).setdefault(run.system, []).append(figure(run))
    return found


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def spread(rounds: list[float]) -> str:
    return f"{number(median(rounds))} ({number(min(rounds))}–{number(max(rounds))})"


def table(rows: Iterable[list[str]]) -> str:
    head, *body = rows
    widths = [max(map(len, column)) for column in zip(head, *body, strict=True)]
    lines = [head, ["-" * it for it in widths], *body]
    return "".join(f"| {' | '.join(map(str.ljust, it, widths))} |\n" for it in lines)


def figures(runs: list[Run]) -> Iterator[list[str]]:
    yield ["", "", "messages/s", "p50, ms", "p99, ms", "CPU, µs", "servers, µs", "run, s", "waiting, cores", "errors"]
    for key in dict.fromkeys((it.scenario, it.system) for it in runs):
        own = [it for it in runs if (it.scenario, it.system) == key]
        yield [
            key[0],
            label(runs, *key),
            spread([it.rate for it in own]),
            number(median(it.p50_ms for it in own)),
            number(median(it.p99_ms for it in own)),
            number(median(it.cpu_us for it in own)),
            number(median(it.server_cpu_us for it in own)),
            f"{median(it.seconds for it in own):.1f}",
            f"{median(it.waiting_cores for it in own):.2f}",
            str(sum(it.errors for it in own)),
        ]


def verdict(runs: list[Run], scenario: str, target: Target) -> list[str] | None:
    """Divides within each round, because a machine's speed drifts. None if one side has not run."""
    found = values(runs, lambda run: float(getattr(run, target.figure)))
    ours, others = found.get(scenario, {}).get(BATON), found.get(target.scenario or scenario, {})
    system = target.system
    if system == BEST_PEER:
        best = max if target.sign == "≥" else min
        system = best((peer for peer in BROKERS if peer in others), key=lambda peer: median(others[peer]), default="")
    if not ours or (system is not None and system not in others):
        return None
    ratios = ours if system is None else [own / other for own, other in zip(ours, others[system], strict=True)]
    title = (
        "" if system is None else f"{label(runs, target.scenario or scenario, system)}, {target.scenario or scenario}"
    )
    row = [scenario, target.figure.removesuffix("_ms"), title, spread(ratios)]
    if target.limit is None:
        return [*row, "", ""]
    is_met = median(ratios) >= target.limit if target.sign == "≥" else median(ratios) <= target.limit
    return [*row, f"{target.sign} {target.limit:g}", "met" if is_met else "missed"]


def multiples(runs: list[Run]) -> Iterator[list[str]]:
    yield ["", "Baton's", "as a multiple of", "measured", "target", ""]
    yield from filter(None, (verdict(runs, each.name, target) for each in SCENARIOS for target in each.targets))


def tables(runs: list[Run]) -> str:
    legend = (
        "Medians of the rounds, with their range. CPU is the processor time of servers and load for one message.\n"
        "With a consumer, rate and latencies are those of the receipts. Beside a backlog, the latencies are of sends.\n"
        f'"Waiting" is what the idle systems took meanwhile. {NOT_STEADY}\n'
    )
    return "\n".join([legend, table(figures(runs)), table(multiples(runs))])


def panel(title: str, systems: dict[str, list[float]]) -> Iterator[str]:
    scale = 240 / (max(max(it) for it in systems.values()) or 1)
    yield f'<text font-weight="bold">{title}</text>'
    for row, (system, rounds) in enumerate(systems.items(), 1):
        y, color = 20 * row, COLORS.get(system, "#8c959f")
        low, high = 76 + min(rounds) * scale, 76 + max(rounds) * scale
        yield f'<text y="{y}">{system}</text>'
        yield f'<rect x="76" y="{y - 11}" width="{median(rounds) * scale:.1f}" height="14" fill="{color}"/>'
        yield f'<path d="M{low:.1f} {y - 4}H{high:.1f}" stroke="#1f2328"/>'
        yield f'<text x="{high + 6:.1f}" y="{y}">{number(median(rounds))}</text>'


def plot(runs: list[Run], title: str, figure: Figure) -> str:
    panels, parts = list(values(runs, figure).items()), []
    shapes = {f"{it.producers}x{it.inflight}": f"{it.producers} × {it.inflight} in flight" for it in SCENARIOS}
    y = 76
    for first in range(0, len(panels), 2):
        row = panels[first : first + 2]
        for x, (name, systems) in zip([16, 416], row, strict=False):
            bars = {label(runs, name, system): rounds for system, rounds in systems.items()}
            parts += [f'<g transform="translate({x} {y})">', *panel(shapes.get(name, name), bars), "</g>"]
        y += 36 + 20 * max(len(systems) for _, systems in row)
    note = NOT_STEADY if any(it.warm_cap_hit for it in runs) else ""
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 816 {y - 16}" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="16" y="26" font-size="16" font-weight="bold">{title}</text>',
        f'<text x="16" y="46">Three replicas, 1 KiB. Median and range. Each panel has its own scale. {note}</text>',
    ]
    return "\n".join([*head, *parts, "</svg>\n"])
