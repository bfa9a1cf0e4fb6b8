"""What is measured, and Baton's targets."""

from dataclasses import dataclass, replace
from typing import Literal

BATON, ROCKETMQ, KAFKA, NATS, LIMIT, DISK = "Baton", "RocketMQ", "Kafka", "NATS", "limit", "disk"
PEERS = (NATS, KAFKA, ROCKETMQ)
# A peer syncs every message, or has its default settings, with which it syncs none.
SYNC, DEFAULTS = "sync", "defaults"
WAYS = ("msync", "ahead", "ring")

Figure = Literal["rate", "mib_per_s", "p50_ms", "p99_ms"]


@dataclass(frozen=True)
class Setup:
    system: str
    # SYNC or DEFAULTS for a peer, and one of the WAYS for the limit.
    variant: str = ""

    def __str__(self) -> str:
        return f"{self.system} ({self.variant})" if self.variant else self.system


@dataclass(frozen=True)
class SlowReplica:
    """One replica whose syncs take longer."""

    delay_ms: int
    is_master: bool = False
    # Only one sync in so many seconds takes longer.
    every: float | None = None
    # Seconds of load between the beginning of the delays and the run.
    settling: float = 2


@dataclass(frozen=True)
class Scenario:
    name: str
    producers: int = 4
    inflight: int = 16
    size: int = 1024
    # With a consumer, rate and latencies are those of the receipts. NATS has only one kind.
    consumer: Literal["pop", "grpc"] | None = None
    # Sends a second. By default as many as are acknowledged.
    rate: int | None = None
    # Further options of mqbench.
    options: str = ""
    through_proxy: bool = False
    # What tests/preload adds to each sync.
    sync_delay_ms: int = 0
    slow_replica: SlowReplica | None = None


@dataclass(frozen=True)
class Case:
    """What is run once in each round."""

    scenario: Scenario
    setup: Setup = Setup(BATON)


@dataclass(frozen=True)
class Row:
    """A figure of Baton's in `scenario`, divided by the highest such figure of the `others`."""

    group: str
    title: str
    scenario: Scenario
    others: tuple[Case, ...]
    target: float | None
    figure: Figure = "rate"

    def cases(self) -> tuple[Case, ...]:
        return Case(self.scenario), *self.others

    def is_upper_limit(self) -> bool:
        return self.figure in ("p50_ms", "p99_ms")


SHAPES = [Scenario(f"{count}x{inflight}", count, inflight) for count, inflight in [(1, 1), (8, 1), (4, 16), (4, 256)]]
PLAIN, DEEPEST = SHAPES[2:]
POP, GRPC = Scenario("pop", consumer="pop"), Scenario("grpc", consumer="grpc")
POP_AT_RATE, GRPC_AT_RATE = (replace(it, name=f"{it.name}-1000", rate=1000) for it in (POP, GRPC))
# Both have 4 MiB in flight.
LARGE, HUGE = Scenario("64k", 1, 64, size=64 << 10), Scenario("1m", 1, 4, size=1 << 20)
SLOW_SEND = Scenario("slow-send", 1, 1, sync_delay_ms=2)
# At this rate a message never waits for the syncs of the one before.
SLOW_POP = replace(SLOW_SEND, name="slow-pop", consumer="pop", rate=50)


def shape_rows() -> list[Row]:
    rows = []
    for shape, target in zip(SHAPES, [0.8, 0.85, 0.8, 0.75], strict=True):
        ways = tuple(Case(shape, Setup(LIMIT, way)) for way in WAYS)
        rows.append(Row("shapes", "sends, to the durable limit", shape, ways, target))
    for shape, target in zip(SHAPES, [2, 2, 2.7, 2], strict=True):
        peers = tuple(Case(shape, Setup(peer, SYNC)) for peer in PEERS)
        rows.append(Row("shapes", "sends, to the best peer that syncs", shape, peers, target))
    for peer in PEERS:
        for shape, target in [(PLAIN, 1.2), (DEEPEST, 1.5)]:
            title, other = f"sends, to {peer} without a sync", Case(shape, Setup(peer, DEFAULTS))
            rows.append(Row("shapes", title, shape, (other,), target if peer == NATS else None))
    for shape in SHAPES:
        proxied = replace(shape, name=f"proxy-{shape.name}", through_proxy=True)
        rows.append(Row("proxy", "sends through mqproxy, to direct", proxied, (Case(shape),), 0.85))
    return rows


def feature_rows() -> list[Row]:
    plain = (Case(PLAIN),)
    nats = (Case(replace(POP, name="receive"), Setup(NATS, SYNC)),)
    nats_at_rate = (Case(replace(POP_AT_RATE, name="receive-1000"), Setup(NATS, SYNC)),)
    one_sync = (Case(replace(SLOW_SEND, name="slow-sync"), Setup(DISK)),)
    grpc_send, transaction = Scenario("grpc-4x16", options="--grpc"), Scenario("transaction", options="--transaction")
    return [
        Row("features", "sends over gRPC, to remoting", grpc_send, plain, 0.7),
        Row("consumers", "received a second, to NATS with a sync", POP, nats, 3),
        Row("consumers", "received a second, to NATS with a sync", GRPC, nats, 2.5),
        Row("latency", "p99 to receipt, to NATS with a sync", POP_AT_RATE, nats_at_rate, 0.5, "p99_ms"),
        Row("latency", "p99 to receipt, to NATS with a sync", GRPC_AT_RATE, nats_at_rate, 0.7, "p99_ms"),
        Row("features", "committed transactions, to plain sends", transaction, plain, 0.4),
        Row("features", "bytes a second with 1 MiB, to 64 KiB", HUGE, (Case(LARGE),), 0.9, "mib_per_s"),
        Row("slow", "p50 of a send, in slowed syncs", SLOW_SEND, one_sync, 1.3, "p50_ms"),
        Row("slow", "p50 of a send until its pop, in slowed syncs", SLOW_POP, one_sync, 2.4, "p50_ms"),
    ]


def slow_replica_rows() -> list[Row]:
    healthy, rows = SHAPES[1], []
    for delay_ms in [20, 200]:
        slow = replace(healthy, name=f"slave-{delay_ms}ms", slow_replica=SlowReplica(delay_ms))
        rows.append(Row("replica", "sends with a slow slave, to 8x1", slow, (Case(healthy),), 0.9))
        for peer, target in [(NATS, 2), (KAFKA, None)]:
            title = f"sends with a slow slave, to {peer} with one"
            rows.append(Row("replica", title, slow, (Case(slow, Setup(peer, SYNC)),), target))
    master = replace(healthy, name="master-20ms", slow_replica=SlowReplica(20, is_master=True, settling=10))
    steady = replace(healthy, name="8x1-1000", rate=1000)
    stalls = replace(steady, name="stalls-1000", slow_replica=SlowReplica(200, every=1.5, settling=10))
    return [
        *rows,
        Row("replica", "sends with a slow master, to 8x1", master, (Case(healthy),), 0.8),
        Row("replica", "p99 with a slave that stalls, to none", stalls, (Case(steady),), 3, "p99_ms"),
    ]


ROWS = shape_rows() + feature_rows() + slow_replica_rows()
