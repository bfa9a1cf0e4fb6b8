"""Warms the systems up, and lets them take turns."""

import time
from dataclasses import dataclass, field
from statistics import geometric_mean, mean

from processes import Failure, disk_use, output, own_cpu_seconds
from scenarios import Scenario
from systems import System

DISK_LIMIT = 15e9
# A run is shortened to about this many messages, which take 5 GB on three replicas.
MOST_MESSAGES = 1_150_000
# The seconds of load in one step of a warm-up.
STEP = 4


@dataclass
class Run:
    scenario: str
    system: str
    seconds: float
    rate: float
    p50_ms: float
    p99_ms: float
    # Bytes that the disk has read for each one delivered.
    amplification: float
    errors: int
    # Processor time for a message: of servers and load, and of the servers alone.
    cpu_us: float
    server_cpu_us: float
    # What the systems that waited for their turn took meanwhile.
    waiting_cores: float
    warm_cap_hit: bool


def is_steady(rates: list[float], compiler_cores: list[float]) -> bool:
    """A JVM on a busy machine stays at one rate for a while, and then gains again. So its compilers must rest too."""
    return len(rates) >= 4 and abs(mean(rates[-2:]) / mean(rates[-4:-2]) - 1) < 0.05 and max(compiler_cores[-2:]) < 0.05


@dataclass
class Comparison:
    rounds: int
    seconds: float
    warm_cap: float
    systems: list[System] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    warm_ups: list[str] = field(default_factory=list)
    warm_cap_hit: dict[str, bool] = field(default_factory=dict)
    highest_rates: dict[tuple[str, str], float] = field(default_factory=dict)
    highest_disk_use: int = 0

    def measure(self, scenarios: list[Scenario]) -> None:
        for system in self.systems:
            if own := [scenario for scenario in scenarios if scenario.includes(system.name)]:
                self.warm(system, own)
        for number in range(self.rounds):
            for scenario in scenarios:
                systems = [system for system in self.systems if scenario.includes(system.name)]
                first = number % len(systems)
                for system in systems[first:] + systems[:first]:
                    self.settle()
                    self.runs.append(run := self.run(system, scenario, self.seconds))
                    print(
                        f"round {number + 1}, {scenario.name}, {system.name}: {run.rate:,.0f}/s, p99 {run.p99_ms:g} ms"
                    )

    def settle(self) -> None:
        """Gives JVMs up to two seconds to compile what their last run has queued."""
        for _ in range(20):
            before = sum(it.compiler_seconds() for it in self.systems)
            time.sleep(0.1)
            if sum(it.compiler_seconds() for it in self.systems) - before < 0.015:
                return

    def warm(self, system: System, scenarios: list[Scenario]) -> None:
        title = f"{system.name} for {scenarios[0].group}"
        print(f"preparing {title}")
        for scenario in scenarios:
            self.run(system, scenario, 0.5)
        if not system.is_jvm:
            return
        rates: list[float] = []
        compiler_cores: list[float] = []
        start = time.monotonic()
        while not (steady := is_steady(rates, compiler_cores)) and time.monotonic() - start < self.warm_cap:
            compiled = system.compiler_seconds()
            rates.append(geometric_mean(self.run(system, it, STEP / len(scenarios)).rate for it in scenarios))
            compiler_cores.append((system.compiler_seconds() - compiled) / STEP)
            print(f"warming {title}: {rates[-1]:,.0f}/s, compilers {compiler_cores[-1]:.2f} cores")
        self.warm_cap_hit[system.name] = not steady
        state = "steady" if steady else "CAP HIT, not steady"
        self.warm_ups.append(f"{title}: {state} after {time.monotonic() - start:.0f} s (cap {self.warm_cap:g} s)")

    def run(self, system: System, scenario: Scenario, seconds: float) -> Run:
        def clocks() -> list[float]:
            waiting = sum(it.cpu_seconds() for it in self.systems if it is not system)
            return [time.monotonic(), system.cpu_seconds() + own_cpu_seconds(), system.cpu_seconds(but="load"), waiting]

        highest_rate = self.highest_rates.get((system.name, scenario.name), 1)
        for it in self.systems:
            it.set_waiting(it is not system)
        system.prepare(scenario)
        # Otherwise the kernel would write one system's pages during another's run.
        output("sync", "--file-system", system.folder)
        before = clocks()
        length = seconds if scenario.keeps_messages() else min(seconds, MOST_MESSAGES / highest_rate)
        result = system.run(scenario, length)
        wall, cpu, server_cpu, waiting = (now - then for now, then in zip(clocks(), before, strict=True))
        system.check()
        if not (messages := result["acked"]):
            raise Failure(f"{system.name} has handled no message in {scenario.name}")
        self.highest_disk_use = max(self.highest_disk_use, disk_use([system.root]))
        if self.highest_disk_use > DISK_LIMIT:
            raise Failure(f"the stores have grown over {DISK_LIMIT / 1e9:g} GB: lower SECONDS= or ROUNDS=")
        if not scenario.keeps_messages():
            system.purge()
        rate = messages / result["seconds"]
        # The clocks include the load's warm-up.
        messages += round(rate * result.get("warm_up", 0))
        self.highest_rates[system.name, scenario.name] = max(highest_rate, rate)
        return Run(
            scenario=scenario.name,
            system=system.name,
            seconds=result["seconds"],
            rate=rate,
            p50_ms=result["p50_us"] / 1000,
            p99_ms=result["p99_us"] / 1000,
            amplification=result.get("amplification", 0),
            errors=result["errors"],
            cpu_us=cpu / messages * 1e6,
            server_cpu_us=server_cpu / messages * 1e6,
            waiting_cores=waiting / wall,
            warm_cap_hit=self.warm_cap_hit.get(system.name, False),
        )
