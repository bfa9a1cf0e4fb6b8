"""How each system is started, loaded and emptied. Ports are fixed, because the network namespace is the run's own."""

import json
import os
import select
import shutil
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from typing import TypedDict, cast

from processes import Failure, can_raise_priority, cpu_seconds, disk_use, listens, output, read_bytes, wait_until
from programs import installed
from scenarios import BATON, DISK, KAFKA, LIMIT, NATS, ROCKETMQ, Scenario

REPLICAS = range(3)
MIB = 1 << 20
# Seconds in which consumers settle, before the receipts count.
WARM_UP = 0.5


class Extras(TypedDict, total=False):
    # Seconds of load before the measurement.
    warm_up: float
    # Bytes that the disk has read for each one delivered.
    amplification: float


class Result(Extras):
    """What each load generator prints, with the names of `mqbench --json`."""

    acked: int
    errors: int
    seconds: float
    p50_us: float
    p99_us: float


def parse(text: str) -> Result:
    return cast(Result, json.loads(text))


def peer_arguments(scenario: Scenario, seconds: float) -> list[str]:
    """PRODUCERS INFLIGHT SECONDS RATE WARM_UP. A rate of 0 is none, and with a warm-up there is a consumer."""
    inflight = 4096 if scenario.rate else scenario.inflight
    warm_up = WARM_UP if scenario.consumer else 0
    return [str(number) for number in (scenario.producers, inflight, seconds, scenario.rate or 0, warm_up)]


def peer_result(text: str, scenario: Scenario) -> Result:
    return {**parse(text), "warm_up": WARM_UP if scenario.consumer else 0}


class System(ABC):
    name: str
    is_jvm = False

    def __init__(self, root: Path, flush: str) -> None:
        self.root, self.folder, self.flush = root, root / self.name, flush
        self.processes: dict[str, Popen[str]] = {}
        self.folder.mkdir()

    @abstractmethod
    def prepare(self, scenario: Scenario) -> None:
        """Starts and creates what the next run needs, unless it exists."""

    @abstractmethod
    def run(self, scenario: Scenario, seconds: float) -> Result: ...

    @abstractmethod
    def purge(self) -> None:
        """Frees the disk. This happens between runs, so that no system pays for deleting while it is measured."""

    def spawn(self, name: str, *command: object, port: int | None = None, piped: bool = False) -> None:
        with open(self.folder / f"{name}.out", "w") as log:
            words, stdout = [str(it) for it in command], PIPE if piped else log
            process = Popen(words, cwd=self.folder, stdin=PIPE, stdout=stdout, stderr=log, text=True)
        self.processes[name] = process
        if port:
            wait_until(f"{self.name} listens", lambda: process.poll() is not None or listens(port), pause=0.02)
            self.check()

    def check(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"{name} of {self.name} has ended:\n{(self.folder / f'{name}.out').read_text()[-3000:]}")

    def stop(self) -> None:
        while self.processes:
            process = self.processes.popitem()[1]
            process.kill()
            process.communicate()
        shutil.rmtree(self.folder)

    def cpu_seconds(self, but: str = "") -> float:
        return cpu_seconds(Path(f"/proc/{it.pid}/stat") for name, it in self.processes.items() if name != but)

    def compiler_seconds(self) -> float:
        threads = (stat for it in self.processes.values() for stat in Path(f"/proc/{it.pid}/task").glob("*/stat"))
        return cpu_seconds(threads, "CompilerThre")

    def set_waiting(self, is_waiting: bool) -> None:
        """Lets a JVM have only idle time while it waits: it is never quiet. Stopping it would start elections."""
        if self.is_jvm and can_raise_priority():
            policy = os.SCHED_IDLE if is_waiting else os.SCHED_OTHER
            for thread in (name for it in self.processes.values() for name in os.listdir(f"/proc/{it.pid}/task")):
                with suppress(ProcessLookupError):
                    os.sched_setscheduler(int(thread), policy, os.sched_param(0))

    def configure(self, name: str, settings: Mapping[str, object]) -> Path:
        path = self.folder / f"{name}.conf"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return path

    def java(self) -> list[object]:
        libraries = installed(self.name)
        # A compiler thread that ended would take its processor time out of `compiler_seconds`.
        options = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:-UsePerfData -XX:-UseDynamicNumberOfCompilerThreads"
        return ["java", *options.split(), f"-Djava.io.tmpdir={self.folder}", "-cp", f"{libraries}/*:{libraries}"]


class Baton(System):
    """A nameserver with a controller in it, and three brokers."""

    name = BATON
    port = 10000
    own_settings: Mapping[str, object] = {}
    LOG_FILE = 128 * MIB
    BACKLOG = 300_000
    # The backlog that is read from the disk.
    COLD_TOPIC, COLD_MESSAGES, COLD_SIZE = "cold", 250_000, 4096

    def __init__(self, root: Path, flush: str) -> None:
        super().__init__(root, flush)
        self.namesrv = f"127.0.0.1:{self.port}"
        self.broker_ports = [self.port + 100 * (it + 1) for it in REPLICAS]
        self.topics: set[str] = set()
        self.backlogs: dict[str, int] = {}

    def server(self, kind: str, name: str) -> list[object]:
        return [self.root / f"mq{kind}"]

    def start(self) -> None:
        controller = f"127.0.0.1:{self.port + 10}"
        settings: dict[str, object] = {
            "bindAddress": "127.0.0.1",
            "listenPort": self.port,
            "enableControllerInNamesrv": "true",
            "controllerDLegerGroup": "versus",
            "controllerDLegerPeers": f"n0-{controller}",
            "controllerDLegerSelfId": "n0",
            "controllerStorePath": self.folder / "controller",
            "kvConfigPath": self.folder / "kvConfig.json",
        }
        file = self.configure("namesrv", settings)
        self.spawn("namesrv", *self.server("namesrv", "namesrv"), "-c", file, port=self.port + 10)
        for port in self.broker_ports:
            name = f"broker-{port}"
            settings = {
                **dict.fromkeys(["bindAddress", "brokerIP1", "brokerIP2"], "127.0.0.1"),
                **dict.fromkeys(["totalReplicas", "inSyncReplicas", "minInSyncReplicas"], len(REPLICAS)),
                "brokerName": "versus",
                "listenPort": port,
                "haListenPort": port + 1,
                "namesrvAddr": self.namesrv,
                "enableControllerMode": "true",
                "controllerAddr": controller,
                "allAckInSyncStateSet": "true",
                "flushDiskType": self.flush,
                "storePathRootDir": self.folder / name,
                "mappedFileSizeCommitLog": self.LOG_FILE,
                "deleteWhen": ";".join(f"{hour:02}" for hour in range(24)),
                "cleanResourceInterval": 500,
                **self.own_settings,
            }
            self.spawn(name, *self.server("broker", name), "-c", self.configure(name, settings))
        probe = "send -t probe --producers 1 --rate 1 --duration 0.2"
        wait_until(f"three replicas of {self.name} acknowledge", lambda: self.mqbench(probe), pause=0.5)

    def mqbench_command(self, line: str, size: int = 1024) -> list[str]:
        return [str(self.root / "mqbench"), *line.split(), "--size", str(size), "--json", "-n", self.namesrv]

    def mqbench(self, line: str, size: int = 1024) -> Result:
        return parse(output(*self.mqbench_command(line, size)))

    def mqadmin(self, line: str) -> str:
        return output(self.root / "mqadmin", *line.split(), "-n", self.namesrv)

    def prepare(self, scenario: Scenario) -> None:
        if not self.processes:
            self.start()
        match scenario.load:
            case "cold" | "warm":
                self.create("live", 8)
                self.create(self.COLD_TOPIC, scenario.queues)
                self.fill(self.COLD_TOPIC, self.COLD_MESSAGES, "--inflight 64", self.COLD_SIZE)
                self.cool()
                if scenario.load == "warm":
                    self.mqbench(f"consume -t {self.COLD_TOPIC} {scenario.options}", self.COLD_SIZE)
            case "read":
                self.create(scenario.name, scenario.queues)
                self.fill(scenario.name, self.BACKLOG, "--inflight 4 --batch 50")
            case _:
                self.create(scenario.name, scenario.queues)

    def create(self, topic: str, queues: int) -> None:
        if topic not in self.topics:
            self.mqadmin(f"updateTopic -c DefaultCluster -t {topic} -r {queues} -w {queues}")
            wait_until(f"{self.name} has a route", lambda: self.mqadmin(f"topicRoute -t {topic}"))
            self.topics.add(topic)

    def fill(self, topic: str, messages: int, options: str, size: int = 1024) -> None:
        while (stored := self.backlogs.get(topic, 0)) < messages:
            self.backlogs[topic] = stored + self.mqbench(f"send -t {topic} {options} --duration 0.3", size)["acked"]

    def cool(self) -> None:
        """Takes the logs out of the page cache. That keeps what a process has mapped, so the servers start anew."""
        for process in self.processes.values():
            process.terminate()
        while self.processes:
            self.processes.popitem()[1].communicate()
        for path in self.folder.glob("broker-*/commitlog/0*"):
            with open(path, "rb") as log:
                os.fsync(log)
                os.posix_fadvise(log.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.start()

    def run(self, scenario: Scenario, seconds: float) -> Result:
        shape = f"-t {scenario.name} --producers {scenario.producers} {scenario.options}"
        shape += f" --rate {scenario.rate}" if scenario.rate else f" --inflight {scenario.inflight}"
        match scenario.load:
            case "send":
                return self.mqbench(f"send {shape} --batch {scenario.batch} --duration {seconds} --send-timeout 20")
            case "end-to-end":
                consumers = f"--consumer {scenario.consumer}" if scenario.consumer else "--groups 0"
                line = f"end-to-end {shape} {consumers} --duration {seconds} --warm-up {WARM_UP} --send-timeout 20"
                report = json.loads(output(*self.mqbench_command(line)))
                result = cast(Result, report["received" if scenario.consumer else "sent"])
                return {**result, "errors": report["sent"]["errors"] + report["received"]["errors"], "warm_up": WARM_UP}
            case "read":
                return self.read(f"consume {shape}", seconds)
            case "cold" | "warm":
                line = f"consume -t {self.COLD_TOPIC} {scenario.options}"
                # Only the first pass is cold.
                return self.read_beside_sends(line, seconds if scenario.load == "warm" else 0)

    def read(self, line: str, seconds: float, size: int = 1024) -> Result:
        total = Result(acked=0, errors=0, seconds=0, p50_us=0, p99_us=0)
        while total["seconds"] <= seconds:
            one_pass = self.mqbench(line, size)
            total["acked"] += one_pass["acked"]
            total["errors"] += one_pass["errors"]
            total["seconds"] += one_pass["seconds"]
            total["p50_us"] = max(total["p50_us"], one_pass["p50_us"])
            total["p99_us"] = max(total["p99_us"], one_pass["p99_us"])
        return total

    def read_beside_sends(self, line: str, seconds: float) -> Result:
        """Reads a backlog at least once. The rate is the reader's, and the latencies are those of the sends."""
        live = self.mqbench_command("end-to-end -t live --groups 0 --rate 2000 --warm-up 1 --duration 600")
        with Popen(live, stdout=PIPE, stderr=DEVNULL, text=True) as sender:
            # The first sends to servers that have just started are slow without any reader.
            time.sleep(1)
            before = read_bytes(process.pid for process in self.processes.values())
            try:
                read = self.read(line, seconds, self.COLD_SIZE)
            finally:
                sender.terminate()
            from_disk = read_bytes(process.pid for process in self.processes.values()) - before
            sent = json.loads(sender.communicate()[0])["sent"]
        amplification = from_disk / max(1, read["acked"] * self.COLD_SIZE)
        read["errors"] += sent["errors"]
        return {**read, "p50_us": sent["p50_us"], "p99_us": sent["p99_us"], "amplification": amplification}

    def purge(self) -> None:
        def files() -> int:
            return max(len(list(it.glob("0*"))) for it in self.folder.glob("broker-*/commitlog"))

        def retain(hours: int) -> None:
            for port in self.broker_ports:
                self.mqadmin(f"updateBrokerConfig -b 127.0.0.1:{port} -k fileReservedTime -v {hours}")

        if files() > 4:
            retain(0)
            wait_until(f"{self.name} has deleted its log", lambda: files() <= 3)
            retain(72)
            self.backlogs.clear()


class RocketMq(Baton):
    """The same cluster. Its client is mqbench too, so both leave the same share of the machine to their servers."""

    name = ROCKETMQ
    is_jvm = True
    port = 11000
    own_settings = {
        # Otherwise it refuses sends that have waited for 200 ms.
        "waitTimeMillsInSendQueue": 20_000,
        "deleteCommitLogFilesInterval": 0,
        # Without these two an idle broker takes a third of a core.
        "timerFlushIntervalMs": 60_000,
        "transactionMetricFlushInterval": 300,
    }

    def server(self, kind: str, name: str) -> list[object]:
        packages = ["sun.nio.ch", "jdk.internal.ref", "java.nio", "java.lang"]
        return [
            *self.java(),
            *(f"--add-opens=java.base/{it}=ALL-UNNAMED" for it in packages),
            *(f"-D{it}={self.folder}/home-{name}" for it in ["user.home", "rocketmq.home.dir"]),
            "-Dtls.server.mode=disabled",
            f"org.apache.rocketmq.{kind}.{kind.title()}Startup",
        ]


class Kafka(System):
    """Three brokers, of which the last is also the controller."""

    name = KAFKA
    is_jvm = True

    def prepare(self, scenario: Scenario) -> None:
        if self.processes:
            return
        for node in reversed(REPLICAS):
            name, listener = f"broker-{node}", f"PLAINTEXT://127.0.0.1:{12000 + node}"
            settings = {
                "node.id": node,
                "process.roles": "broker,controller" if node == 2 else "broker",
                "listeners": f"{listener},CONTROLLER://127.0.0.1:12010" if node == 2 else listener,
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": "2@127.0.0.1:12010",
                "min.insync.replicas": len(REPLICAS),
                "offsets.topic.num.partitions": 1,
                "group.initial.rebalance.delay.ms": 0,
                "log.dirs": self.folder / name,
                "log.initial.task.delay.ms": 0,
                "log.retention.check.interval.ms": 500,
                "log.segment.delete.delay.ms": 0,
            }
            file = self.configure(name, settings)
            output(*self.java(), "kafka.tools.StorageTool", "format", "-t", "versusversusversusverA", "-c", file)
            self.spawn(name, *self.java(), "kafka.Kafka", file)
        self.spawn("load", *self.java(), "Load", "127.0.0.1:12000", piped=True)

    def ask(self, line: str, seconds: float = 0) -> str:
        load = self.processes["load"]
        assert load.stdout
        print(line, file=load.stdin, flush=True)
        if select.select([load.stdout], [], [], seconds + 120)[0] and (answer := load.stdout.readline()):
            return str(answer)
        raise Failure(f"Kafka's load does not answer `{line}`:\n{(self.folder / 'load.out').read_text()[-3000:]}")

    def run(self, scenario: Scenario, seconds: float) -> Result:
        return peer_result(self.ask(" ".join(peer_arguments(scenario, seconds)), seconds), scenario)

    def purge(self) -> None:
        partitions = list(self.folder.glob("broker-*/versus-*"))
        if disk_use(partitions) > 500 * MIB:
            self.ask("retain 0")
            wait_until("Kafka has deleted its log", lambda: disk_use(partitions) < 2 * MIB)
            self.ask("retain -1")


class Nats(System):
    """A stream in files on three servers. It acknowledges when two have a message, and has no stricter setting."""

    name = NATS

    def prepare(self, scenario: Scenario) -> None:
        if self.processes:
            return
        routes = [f"nats://127.0.0.1:{13010 + it}" for it in REPLICAS]
        for port, route in enumerate(routes, 13000):
            own = f"-a 127.0.0.1 -p {port} -n {port} -js -sd {port}"
            cluster = f"--cluster_name versus --cluster {route} --routes {','.join(routes)}"
            self.spawn(f"server-{port}", installed(NATS) / "nats-server", *own.split(), *cluster.split(), port=port)
        wait_until("NATS has a stream", lambda: self.load("create") == "")

    def load(self, *arguments: object) -> str:
        return output(installed(NATS) / "load", "127.0.0.1:13000", *arguments)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        return peer_result(self.load(*peer_arguments(scenario, seconds)), scenario)

    def purge(self) -> None:
        self.load("purge")
        wait_until("NATS has deleted its log", lambda: disk_use(self.folder.glob("*/jetstream/$G")) < 50 * MIB)


class Limit(System):
    """See limit.rs. Each run has new processes and files."""

    name = LIMIT

    def prepare(self, scenario: Scenario) -> None:
        for port, slaves in [(14002, []), (14001, []), (14000, [14001, 14002])]:
            self.spawn(str(port), installed(LIMIT) / "limit", "replica", port, f"{port}.log", *slaves, port=port)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        inflight = scenario.inflight * scenario.batch
        return parse(output(installed(LIMIT) / "limit", "load", 14000, scenario.producers, inflight, seconds))

    def purge(self) -> None:
        self.stop()
        self.folder.mkdir()


class Disk(System):
    """The disk's own rate: one writer appends 1 KiB to an allocated file, and calls fdatasync each time."""

    name = DISK

    def prepare(self, scenario: Scenario) -> None:
        with open(self.folder / "log", "wb") as log:
            os.posix_fallocate(log.fileno(), 0, Baton.LOG_FILE)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        latencies, start = [], time.monotonic()
        with open(self.folder / "log", "r+b", buffering=0) as log:
            while (since := time.monotonic()) < start + seconds:
                log.write(b"." * 1024)
                os.fdatasync(log)
                latencies.append(time.monotonic() - since)
        p50, p99 = (sorted(latencies)[len(latencies) * percent // 100] for percent in (50, 99))
        return Result(acked=len(latencies), errors=0, seconds=since - start, p50_us=p50 * 1e6, p99_us=p99 * 1e6)

    def purge(self) -> None:
        (self.folder / "log").unlink()


SYSTEMS: list[type[System]] = [Baton, RocketMq, Kafka, Nats, Limit, Disk]
