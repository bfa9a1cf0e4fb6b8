"""What is measured, and Baton's targets."""

from dataclasses import dataclass, field

BATON, ROCKETMQ, KAFKA, NATS, LIMIT, DISK = "Baton", "RocketMQ", "Kafka", "NATS", "limit", "disk"


@dataclass(eq=False)
class Scenario:
    name: str
    # The scenarios of a group take turns in each round.
    group: str
    producers: int
    inflight: int
    # Each peer, with the least multiple of its throughput that Baton should reach.
    peers: dict[str, float | None]
    # The largest share of a peer's p99 that Baton's should be.
    p99_targets: dict[str, float] = field(default_factory=dict)
    # Another scenario, with the least share of its own throughput there that Baton should reach.
    baseline: tuple[str, float] | None = None
    batch: int = 1
    queues: int = 8
    reads: bool = False
    flush: str = "ASYNC_FLUSH"

    def includes(self, system: str) -> bool:
        return system == BATON or system in self.peers


BROKERS = {ROCKETMQ: 8, KAFKA: 2.5, NATS: 2.5}
SCENARIOS = [
    Scenario("1x1", "shapes", 1, 1, {**BROKERS, LIMIT: 0.45}),
    Scenario("8x1", "shapes", 8, 1, {**BROKERS, LIMIT: 0.45}),
    Scenario("4x16", "shapes", 4, 16, {**BROKERS, LIMIT: 0.35}, p99_targets={ROCKETMQ: 0.1}),
    Scenario("4x256", "shapes", 4, 256, {**BROKERS, LIMIT: 0.35}),
    Scenario("batch", "batch", 4, 4, {LIMIT: 0.6}, batch=50),
    Scenario("read", "read", 4, 32, {ROCKETMQ: 10}, reads=True),
    Scenario("8-queues", "queues", 4, 16, {ROCKETMQ: None}),
    Scenario("1024-queues", "queues", 4, 16, {ROCKETMQ: None}, baseline=("8-queues", 0.9), queues=1024),
    Scenario("sync", "sync", 64, 1, {ROCKETMQ: 3, DISK: None}, flush="SYNC_FLUSH"),
]
