"""Runs the cases that the results still lack."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import geometric_mean, mean, median

from processes import Failure, output
from results import Results, Run
from scenarios import LIMIT, WAYS, Case, Scenario, Setup
from systems import SYSTEMS, Jvm, System

# The seconds of load in one step of a warm-up.
STEP = 4
# A way of writing that reaches less than this share of the fastest is not the limit, and gets no further round.
CONTENDER = 0.75


def is_steady(rates: list[float], compiler_cores: list[float]) -> bool:
    """A JVM on a busy machine stays at one rate for a while, and then gains again. So its compilers must rest too."""
    return len(rates) >= 4 and abs(mean(rates[-2:]) / mean(rates[-4:-2]) - 1) < 0.05 and max(compiler_cores[-2:]) < 0.05


@dataclass
class Comparison:
    rounds: int
    seconds: float
    warm_cap: float
    stores: Path
    results: Results
    # By system. Runs of another build or another length are replaced.
    builds: dict[str, str]

    def measure(self, cases: list[Case]) -> None:
        """Only one cluster exists at a time. A JVM has all its runs in a row, because it needs minutes to get warm."""
        of_jvms = [case for case in cases if issubclass(SYSTEMS[case.setup.system], Jvm)]
        # The sides of a ratio run soon after each other, because a machine's speed drifts.
        names = [case.scenario.name.removeprefix("proxy-") for case in cases]
        in_turn = sorted(cases, key=lambda case: names.index(case.scenario.name.removeprefix("proxy-")))
        for case in self.due([case for case in in_turn if case not in of_jvms]):
            with self.started(case.setup) as system:
                self.record(system, case, [])
        # A slow replica is slow from its start.
        for setup, slow in dict.fromkeys((case.setup, case.scenario.slow_replica) for case in of_jvms):
            own = [case for case in of_jvms if (case.setup, case.scenario.slow_replica) == (setup, slow)]
            if any(self.due(own)):
                with self.started(setup) as system:
                    assert isinstance(system, Jvm)
                    flaws = [] if self.warm(system, [case.scenario for case in own]) else ["not steady"]
                    for case in self.due(own):
                        self.record(system, case, flaws)
                        system.purge()

    def current(self, case: Case) -> list[Run]:
        build = self.builds[case.setup.system]
        return [run for run in self.results.runs(case) if (run.build, run.seconds) == (build, self.seconds)]

    def due(self, cases: list[Case]) -> Iterator[Case]:
        for number in range(self.rounds):
            yield from (case for case in cases if len(self.current(case)) <= number and not self.is_outpaced(case))

    def is_outpaced(self, case: Case) -> bool:
        def rate(way: str) -> float:
            return median([run.rate for run in self.current(Case(case.scenario, Setup(LIMIT, way)))] or [0])

        return case.setup.system == LIMIT and 0 < rate(case.setup.variant) < CONTENDER * max(map(rate, WAYS))

    @contextmanager
    def started(self, setup: Setup) -> Iterator[System]:
        system = SYSTEMS[setup.system](self.stores, setup.variant)
        try:
            yield system
        finally:
            # A server that has ended is the better explanation of a failure.
            system.check()
            system.stop()

    def warm(self, system: Jvm, scenarios: list[Scenario]) -> bool:
        """Returns whether the system has become steady in time."""
        for scenario in scenarios:
            system.prepare(scenario)
            system.run(scenario, 0.5)
        rates: list[float] = []
        compiler_cores: list[float] = []
        start = time.monotonic()
        while not is_steady(rates, compiler_cores) and time.monotonic() - start < self.warm_cap:
            compiled = system.compiler_seconds()
            steps = [system.run(scenario, STEP / len(scenarios)) for scenario in scenarios]
            rates.append(geometric_mean(max(1, it["acked"]) / it["seconds"] for it in steps))
            compiler_cores.append((system.compiler_seconds() - compiled) / STEP)
            print(f"warming {system.name}: {rates[-1]:,.0f}/s, compilers {compiler_cores[-1]:.2f} cores")
            system.purge()
        return is_steady(rates, compiler_cores)

    def record(self, system: System, case: Case, flaws: list[str]) -> None:
        scenario = case.scenario
        system.prepare(scenario)
        # Otherwise the kernel would write or discard the blocks of earlier runs during this one.
        output("sync", "--file-system", self.stores)
        result = system.run(scenario, self.seconds)
        system.check()
        if not result["acked"] or result["seconds"] < 0.99 * self.seconds:
            raise Failure(f"{case.setup} has not worked for {self.seconds:g} s in {scenario.name}: {result}")
        rate = result["acked"] / result["seconds"]
        run = Run(
            build=self.builds[system.name],
            seconds=self.seconds,
            rate=rate,
            mib_per_s=rate * scenario.size / (1 << 20),
            p50_ms=result["p50_us"] / 1000,
            p99_ms=result["p99_us"] / 1000,
            flaws=flaws + system.flaws() + ([f"{result['errors']} errors"] if result["errors"] else []),
        )
        runs = [*self.current(case), run]
        self.results.save(case, runs)
        figures = [f"{rate:,.0f}/s", f"p50 {run.p50_ms:g} ms", f"p99 {run.p99_ms:g} ms", *run.flaws]
        print(f"round {len(runs)}, {scenario.name}, {case.setup}: {', '.join(figures)}")
