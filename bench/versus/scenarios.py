"""What is measured, and Baton's targets."""

from dataclasses import dataclass, field
from typing import Literal

BATON, ROCKETMQ, KAFKA, NATS, LIMIT, DISK = "Baton", "RocketMQ", "Kafka", "NATS", "limit", "disk"
# In the place of a peer: the one with the best figure.
BEST_PEER = "best peer"

# Of a run: messages a second, latencies, and the bytes that the disk has read for each one delivered.
Figure = Literal["rate", "p50_ms", "p99_ms", "amplification"]


@dataclass
class Target:
    """A limit for a figure of Baton's, divided by the same figure of `system` in `scenario`."""

    figure: Figure
    sign: Literal["≥", "≤"]
    limit: float | None
    # Without a system the figure is not divided.
    system: str | None = BATON
    # By default the target's own.
    scenario: str | None = None


@dataclass(eq=False)
class Scenario:
    name: str
    # The scenarios of a group take turns in each round.
    group: str
    producers: int = 4
    inflight: int = 16
    peers: tuple[str, ...] = ()
    targets: list[Target] = field(default_factory=list)
    # With `end-to-end` and a consumer, rate and latencies are those of the receipts.
    load: Literal["send", "read", "end-to-end", "cold", "warm"] = "send"
    consumer: Literal["pull", "pop", "grpc"] | None = None
    # Sends a second. By default as many as are acknowledged.
    rate: int | None = None
    # Further options of mqbench.
    options: str = ""
    batch: int = 1
    queues: int = 8
    flush: str = "ASYNC_FLUSH"

    def includes(self, system: str) -> bool:
        return system == BATON or system in self.peers

    def keeps_messages(self) -> bool:
        return self.load in ("read", "cold", "warm")


def at_least(limit: float | None, system: str = BATON, scenario: str | None = None) -> Target:
    return Target("rate", "≥", limit, system, scenario)


def shape(producers: int, inflight: int, of_nats: float) -> Scenario:
    targets = [at_least(8, ROCKETMQ), at_least(2.5, KAFKA), at_least(of_nats, NATS), at_least(0.45, LIMIT)]
    if inflight == 16:
        targets.append(Target("p99_ms", "≤", 0.1, ROCKETMQ))
    return Scenario(f"{producers}x{inflight}", "shapes", producers, inflight, (*BROKERS, LIMIT), targets)


def consuming(name: str, group: str, *targets: Target, options: str = "", rate: int | None = None) -> Scenario:
    return Scenario(name, group, load="end-to-end", consumer="pull", targets=list(targets), options=options, rate=rate)


def at_rate(rate: int) -> list[Scenario]:
    """The peers have one way to consume, which stands beside each of Baton's."""

    def beside_peers(limit: float) -> list[Target]:
        return [Target("p99_ms", "≤", limit, BEST_PEER, f"pull-{rate}")]

    grpc_targets = beside_peers(0.5) + ([Target("p99_ms", "≤", 1.5, scenario=f"pop-{rate}")] if rate == 5000 else [])
    return [
        Scenario(f"pull-{rate}", "latency", peers=BROKERS, load="end-to-end", consumer="pull", rate=rate),
        Scenario(f"pop-{rate}", "latency", targets=beside_peers(0.3), load="end-to-end", consumer="pop", rate=rate),
        Scenario(f"grpc-{rate}", "latency", targets=grpc_targets, load="end-to-end", consumer="grpc", rate=rate),
    ]


BROKERS = (ROCKETMQ, KAFKA, NATS)
SCENARIOS = [
    shape(1, 1, of_nats=2),
    shape(8, 1, of_nats=2.5),
    shape(4, 16, of_nats=2.5),
    shape(4, 256, of_nats=2.5),
    Scenario("grpc-4x16", "shapes", targets=[at_least(0.7, scenario="4x16")], options="--grpc"),
    Scenario("batch", "batch", inflight=4, peers=(LIMIT,), targets=[at_least(0.6, LIMIT)], batch=50),
    Scenario("read", "read", inflight=32, peers=(ROCKETMQ,), targets=[at_least(10, ROCKETMQ)], load="read"),
    Scenario("8-queues", "queues", peers=(ROCKETMQ,), targets=[at_least(None, ROCKETMQ)]),
    Scenario(
        "1024-queues",
        "queues",
        peers=(ROCKETMQ,),
        targets=[at_least(None, ROCKETMQ), at_least(0.9, scenario="8-queues")],
        queues=1024,
    ),
    Scenario(
        "pull",
        "consumers",
        peers=BROKERS,
        targets=[at_least(6, KAFKA), at_least(6, ROCKETMQ)],
        load="end-to-end",
        consumer="pull",
    ),
    Scenario("pop", "consumers", targets=[at_least(3, NATS, "pull")], load="end-to-end", consumer="pop"),
    Scenario(
        "grpc",
        "consumers",
        targets=[at_least(2.5, NATS, "pull"), at_least(0.8, scenario="pop")],
        load="end-to-end",
        consumer="grpc",
    ),
    Scenario(
        "256-queues",
        "consumers",
        targets=[at_least(0.85, scenario="pull")],
        load="end-to-end",
        consumer="pull",
        queues=256,
    ),
    *at_rate(1000),
    *at_rate(5000),
    Scenario("counting-keys", "keys", load="end-to-end", options="--keys counting"),
    Scenario("random-keys", "keys", targets=[at_least(0.95, scenario="counting-keys")], load="end-to-end"),
    consuming("same-address", "addresses", options="--groups 20 --consumer-address 127.0.0.2", rate=1000),
    consuming(
        "own-address",
        "addresses",
        Target("p50_ms", "≤", 1.2, scenario="same-address"),
        options="--groups 20",
        rate=1000,
    ),
    consuming("from-master", "slave", rate=10),
    consuming("from-slave", "slave", Target("p50_ms", "≤", 2, scenario="from-master"), options="--from-slave", rate=10),
    Scenario("warm-backlog", "backlog", load="warm", options="--queues 2", queues=64),
    Scenario(
        "cold-backlog",
        "backlog",
        targets=[Target("amplification", "≤", 3, None), Target("p99_ms", "≤", 1.5, scenario="warm-backlog")],
        load="cold",
        options="--queues 2",
        queues=64,
    ),
    Scenario("cold-log", "backlog", targets=[Target("amplification", "≤", 1.2, None)], load="cold", queues=64),
    Scenario(
        "sync",
        "sync",
        64,
        1,
        peers=(ROCKETMQ, DISK),
        targets=[at_least(3, ROCKETMQ), at_least(None, DISK)],
        flush="SYNC_FLUSH",
    ),
]
