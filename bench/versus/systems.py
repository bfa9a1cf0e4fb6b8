"""How each system is started and loaded. Ports are fixed, because the network namespace is the run's own."""

import json
import re
import select
import shutil
import struct
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE, Popen
from threading import Event, Thread
from typing import TypedDict, cast

from processes import Failure, cpu_seconds, disk_use, listens, output, wait_until
from programs import PRELOAD, installed
from scenarios import BATON, DISK, KAFKA, LIMIT, NATS, ROCKETMQ, SYNC, Scenario, SlowReplica

REPLICAS = range(3)
MIB = 1 << 20
# Seconds in which consumers settle, before the receipts count.
WARM_UP = 0.5


class Result(TypedDict):
    """What each load generator prints, with the names of `mqbench --json`."""

    acked: int
    errors: int
    seconds: float
    p50_us: float
    p99_us: float


def parse(text: str) -> Result:
    return cast(Result, json.loads(text))


class SlowDisk:
    """Delays the syncs of the programs that begin with `prefix`. tests/preload/src/control.rs describes the page."""

    PAGE = struct.Struct("=qIIQ")
    WORKS, SLOW = 0, 3

    def __init__(self, folder: Path, delay_ms: int, name: str = "all") -> None:
        self.page = folder / f"preload-control-{name}"
        self.page.write_bytes(bytes(self.PAGE.size))
        self.delay(delay_ms)
        library = installed(PRELOAD) / "debug/libbaton_preload.so"
        variables = [f"LD_PRELOAD={library}", f"BATON_PRELOAD_CONTROL={self.page}", f"BATON_PRELOAD_FOLDER={folder}"]
        self.prefix = ["env", *variables]

    def delay(self, delay_ms: int) -> None:
        with open(self.page, "r+b") as page:
            page.write(self.PAGE.pack(0, self.SLOW if delay_ms else self.WORKS, delay_ms, 0)[:-8])

    def delayed_syncs(self) -> int:
        return int(self.PAGE.unpack(self.page.read_bytes())[-1])

    @contextmanager
    def slowed(self, how: SlowReplica) -> Iterator[None]:
        ended = Event()

        def strike() -> None:
            self.delay(0 if how.every else how.delay_ms)
            while how.every and not ended.wait(how.every):
                self.delay(how.delay_ms)
                time.sleep(how.delay_ms / 2000)
                self.delay(0)

        striking = Thread(target=strike)
        striking.start()
        try:
            yield
        finally:
            ended.set()
            striking.join()
        if not self.delayed_syncs():
            raise Failure("tests/preload has delayed no sync of the slow replica")

    def check(self, result: Result) -> Result:
        """A program that syncs without libc would escape the delay, and seem fast."""
        if self.delayed_syncs() < result["acked"]:
            raise Failure("tests/preload has delayed fewer syncs than there were messages")
        return result


def traced(scenario: Scenario) -> list[str]:
    """What makes a peer's server the slow replica. Go's programs sync without libc, so tests/preload cannot."""
    if not scenario.slow_replica:
        return []
    syncs, delay_us = "fsync,fdatasync,msync", scenario.slow_replica.delay_ms * 1000
    options = f"-DD -f --seccomp-bpf -qq -o /dev/null --signal=none --trace={syncs}"
    return ["strace", *options.split(), f"--inject={syncs}:delay_enter={delay_us}"]


class System(ABC):
    name: str
    # The entries of `programs.RECIPES` that it needs. The first one has its version.
    programs: tuple[str, ...] = ()

    def __init__(self, root: Path, variant: str) -> None:
        self.root, self.folder, self.variant = root, root / self.name, variant
        self.processes: dict[str, Popen[str]] = {}
        self.folder.mkdir()

    @abstractmethod
    def prepare(self, scenario: Scenario) -> None:
        """Starts what the next run needs. Only a JVM has more than one run."""

    @abstractmethod
    def run(self, scenario: Scenario, seconds: float) -> Result: ...

    def flaws(self) -> list[str]:
        """What was wrong with the cluster in the last run."""
        return []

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

    def configure(self, name: str, settings: Mapping[str, object]) -> Path:
        path = self.folder / f"{name}.conf"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return path


class Jvm(System):
    @abstractmethod
    def purge(self) -> None:
        """Frees the disk. This happens between runs, so that no system pays for deleting while it is measured."""

    def compiler_seconds(self) -> float:
        threads = (stat for it in self.processes.values() for stat in Path(f"/proc/{it.pid}/task").glob("*/stat"))
        return cpu_seconds(threads, "CompilerThre")

    def java(self) -> list[object]:
        libraries = installed(self.name)
        # A compiler thread that ended would take its processor time out of `compiler_seconds`.
        options = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:-UsePerfData -XX:-UseDynamicNumberOfCompilerThreads"
        return ["java", *options.split(), f"-Djava.io.tmpdir={self.folder}", "-cp", f"{libraries}/*:{libraries}"]


class Baton(System):
    """A nameserver with a controller in it, and three brokers. Their files have only addresses and folders."""

    name = BATON
    NAMESRV, CONTROLLER, PROXY = 10000, 10010, 10020
    BROKERS = (10100, 10200, 10300)
    slow_disk: SlowDisk | None = None
    # With a slow replica, by the brokers' names.
    replica_disks: Mapping[str, SlowDisk] = {}
    sync_state_set = ""

    def server(self, kind: str, name: str) -> list[object]:
        disk = self.replica_disks.get(name, self.slow_disk) if kind == "broker" else None
        return [*(disk.prefix if disk else []), self.root / f"mq{kind}"]

    def own_settings(self) -> Mapping[str, object]:
        return {}

    def prepare(self, scenario: Scenario) -> None:
        if not self.processes:
            self.start(scenario)
        self.sync_state_set = wait_until(f"three replicas of {self.name} are in sync", self.whole_set)

    def start(self, scenario: Scenario) -> None:
        if scenario.sync_delay_ms:
            self.slow_disk = SlowDisk(self.folder, scenario.sync_delay_ms)
        if scenario.slow_replica:
            self.replica_disks = {f"broker-{port}": SlowDisk(self.folder, 0, str(port)) for port in self.BROKERS}
        namesrv, controller = f"127.0.0.1:{self.NAMESRV}", f"127.0.0.1:{self.CONTROLLER}"
        settings: dict[str, object] = {
            "bindAddress": "127.0.0.1",
            "listenPort": self.NAMESRV,
            "enableControllerInNamesrv": "true",
            "controllerDLegerGroup": "versus",
            "controllerDLegerPeers": f"n0-{controller}",
            "controllerDLegerSelfId": "n0",
            "controllerStorePath": self.folder / "controller",
            "kvConfigPath": self.folder / "kvConfig.json",
        }
        file = self.configure("namesrv", settings)
        self.spawn("namesrv", *self.server("namesrv", "namesrv"), "-c", file, port=self.CONTROLLER)
        for port in self.BROKERS:
            name = f"broker-{port}"
            settings = {
                **dict.fromkeys(["bindAddress", "brokerIP1", "brokerIP2"], "127.0.0.1"),
                "brokerName": "versus",
                "listenPort": port,
                "haListenPort": port + 1,
                "namesrvAddr": namesrv,
                "enableControllerMode": "true",
                "controllerAddr": controller,
                "storePathRootDir": self.folder / name,
                **self.own_settings(),
            }
            self.spawn(name, *self.server("broker", name), "-c", self.configure(name, settings))
        wait_until(f"three replicas of {self.name} are in sync", self.whole_set)
        # The first send creates the topic, with eight queues.
        probe = "send --producers 1 --rate 1 --duration 0.1"
        wait_until(f"{self.name} acknowledges", lambda: self.mqbench(probe, self.NAMESRV))
        if scenario.through_proxy:
            keys = ["bindAddress=127.0.0.1", f"remotingListenPort={self.PROXY}"]
            self.spawn("proxy", self.root / "mqproxy", "-n", namesrv, *keys, port=self.PROXY)
            wait_until("the proxy passes a send on", lambda: self.mqbench(probe, self.PROXY))

    def mqbench(self, line: str, port: int) -> str:
        return output(self.root / "mqbench", *line.split(), "--json", "-n", f"127.0.0.1:{port}")

    def mqadmin(self, line: str) -> str:
        return output(self.root / "mqadmin", *line.split(), "-n", f"127.0.0.1:{self.NAMESRV}")

    def whole_set(self) -> str:
        """Returns the epochs of master and SyncStateSet, or nothing unless all replicas are in sync."""
        text = self.mqadmin(f"getSyncStateSet -a 127.0.0.1:{self.CONTROLLER} -b versus")
        return " ".join(re.findall(r"Epoch\s+\d+", text)) if text.count("\nInSyncReplica") == len(REPLICAS) else ""

    def flaws(self) -> list[str]:
        return [] if self.replica_disks or self.whole_set() == self.sync_state_set else ["the SyncStateSet has changed"]

    def run(self, scenario: Scenario, seconds: float) -> Result:
        if not (slow := scenario.slow_replica):
            return self.load(scenario, seconds)
        text = self.mqadmin(f"getSyncStateSet -a 127.0.0.1:{self.CONTROLLER} -b versus")
        master = int(re.findall(r"MasterAddr\s+\S+:(\d+)", text)[0])
        port = next(port for port in self.BROKERS if (port == master) == slow.is_master)
        with self.replica_disks[f"broker-{port}"].slowed(slow):
            settling = self.load(scenario, slow.settling)
            result = self.load(scenario, seconds)
        result["errors"] += settling["errors"]
        return result

    def load(self, scenario: Scenario, seconds: float) -> Result:
        line = f"--producers {scenario.producers} --size {scenario.size} --duration {seconds} --send-timeout 20"
        line += f" --rate {scenario.rate}" if scenario.rate else f" --inflight {scenario.inflight}"
        port = self.PROXY if scenario.through_proxy else self.NAMESRV
        if scenario.consumer:
            line = f"end-to-end {line} --consumer {scenario.consumer} --warm-up {WARM_UP}"
            report = json.loads(self.mqbench(f"{line} {scenario.options}", port))
            result = cast(Result, report["received"])
            result["errors"] += report["sent"]["errors"]
        else:
            result = parse(self.mqbench(f"send {line} {scenario.options}", port))
        return self.slow_disk.check(result) if self.slow_disk else result


class RocketMq(Baton, Jvm):
    """The same cluster, with mqbench as its client too. At its defaults the master alone acknowledges."""

    name = ROCKETMQ
    programs = (ROCKETMQ,)

    def own_settings(self) -> Mapping[str, object]:
        durable = {
            **dict.fromkeys(["totalReplicas", "inSyncReplicas", "minInSyncReplicas"], len(REPLICAS)),
            "allAckInSyncStateSet": "true",
            "flushDiskType": "SYNC_FLUSH",
        }
        return {
            **(durable if self.variant == SYNC else {}),
            # Otherwise it refuses sends that have waited for 200 ms.
            "waitTimeMillsInSendQueue": 20_000,
            # Without these two an idle broker takes a third of a core.
            "timerFlushIntervalMs": 60_000,
            "transactionMetricFlushInterval": 300,
            # For `purge`.
            "mappedFileSizeCommitLog": 128 * MIB,
            "deleteWhen": ";".join(f"{hour:02}" for hour in range(24)),
            "cleanResourceInterval": 500,
            "deleteCommitLogFilesInterval": 0,
        }

    def purge(self) -> None:
        def files() -> int:
            return max(len(list(it.glob("0*"))) for it in self.folder.glob("broker-*/commitlog"))

        def retain(hours: int) -> None:
            for port in self.BROKERS:
                self.mqadmin(f"updateBrokerConfig -b 127.0.0.1:{port} -k fileReservedTime -v {hours}")

        if files() > 4:
            retain(0)
            wait_until(f"{self.name} has deleted its log", lambda: files() <= 3)
            retain(72)

    def server(self, kind: str, name: str) -> list[object]:
        packages = ["sun.nio.ch", "jdk.internal.ref", "java.nio", "java.lang"]
        return [
            *self.java(),
            *(f"--add-opens=java.base/{it}=ALL-UNNAMED" for it in packages),
            *(f"-D{it}={self.folder}/home-{name}" for it in ["user.home", "rocketmq.home.dir"]),
            "-Dtls.server.mode=disabled",
            f"org.apache.rocketmq.{kind}.{kind.title()}Startup",
        ]


class Kafka(Jvm):
    """Three brokers, of which the last is also the controller. Each leads some partitions, also a slow one."""

    name = KAFKA
    programs = (KAFKA,)

    def prepare(self, scenario: Scenario) -> None:
        if self.processes:
            return
        durable = {"log.flush.interval.messages": 1, "min.insync.replicas": len(REPLICAS)}
        for node in reversed(REPLICAS):
            name, listener = f"broker-{node}", f"PLAINTEXT://127.0.0.1:{12000 + node}"
            settings = {
                "node.id": node,
                "process.roles": "broker,controller" if node == 2 else "broker",
                "listeners": f"{listener},CONTROLLER://127.0.0.1:12010" if node == 2 else listener,
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": "2@127.0.0.1:12010",
                "log.dirs": self.folder / name,
                **(durable if self.variant == SYNC else {}),
                # For `purge`.
                "log.initial.task.delay.ms": 0,
                "log.retention.check.interval.ms": 500,
                "log.segment.delete.delay.ms": 0,
            }
            file = self.configure(name, settings)
            output(*self.java(), "kafka.tools.StorageTool", "format", "-t", "versusversusversusverA", "-c", file)
            self.spawn(name, *(traced(scenario) if node == 1 else []), *self.java(), "kafka.Kafka", file)
        self.spawn("load", *self.java(), "Load", "127.0.0.1:12000", piped=True)

    def ask(self, line: str, seconds: float = 0) -> str:
        load = self.processes["load"]
        assert load.stdout
        print(line, file=load.stdin, flush=True)
        if select.select([load.stdout], [], [], seconds + 120)[0] and (answer := load.stdout.readline()):
            return str(answer)
        raise Failure(f"Kafka's load does not answer `{line}`:\n{(self.folder / 'load.out').read_text()[-3000:]}")

    def run(self, scenario: Scenario, seconds: float) -> Result:
        return parse(self.ask(f"{scenario.producers} {scenario.inflight} {seconds}", seconds))

    def purge(self) -> None:
        partitions = list(self.folder.glob("broker-*/versus-*"))
        if disk_use(partitions) > 500 * MIB:
            self.ask("retain 0")
            wait_until("Kafka has deleted its log", lambda: disk_use(partitions) < 2 * MIB)
            self.ask("retain -1")


class Nats(System):
    """A stream in files on three servers. It acknowledges when two have a message, and has no stricter setting."""

    name = NATS
    programs = (NATS,)
    # The server that may be slow. It does not lead the stream.
    SLOW = 13002

    def prepare(self, scenario: Scenario) -> None:
        file = self.configure("server", {"jetstream": "{sync_interval: always}" if self.variant == SYNC else "{}"})
        routes = [f"nats://127.0.0.1:{13010 + it}" for it in REPLICAS]
        for port, route in enumerate(routes, 13000):
            own = f"-c {file.name} -a 127.0.0.1 -p {port} -n {port} -js -sd {port}"
            cluster = f"--cluster_name versus --cluster {route} --routes {','.join(routes)}"
            program = [*(traced(scenario) if port == self.SLOW else []), installed(NATS) / "nats-server"]
            self.spawn(f"server-{port}", *program, *own.split(), *cluster.split(), port=port)
        wait_until("NATS has a stream", lambda: self.load("create", self.SLOW) == "")

    def load(self, *arguments: object) -> str:
        return output(installed(NATS) / "load", "127.0.0.1:13000", *arguments)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        inflight, warm_up = 4096 if scenario.rate else scenario.inflight, WARM_UP if scenario.consumer else 0
        return parse(self.load(scenario.producers, inflight, seconds, scenario.rate or 0, warm_up))


class Limit(System):
    """See limit.rs."""

    name = LIMIT
    programs = (LIMIT,)

    def prepare(self, scenario: Scenario) -> None:
        for port, slaves in [(14002, []), (14001, []), (14000, [14001, 14002])]:
            self.spawn(str(port), installed(LIMIT) / "limit", "replica", self.variant, port, *slaves, port=port)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        return parse(output(installed(LIMIT) / "limit", "load", 14000, scenario.producers, scenario.inflight, seconds))


class Disk(System):
    """The time of one slowed sync, which is the delay, the timer's lateness and the disk's own time."""

    name = DISK
    programs = (LIMIT, PRELOAD)

    def prepare(self, scenario: Scenario) -> None:
        self.slow_disk = SlowDisk(self.folder, scenario.sync_delay_ms)

    def run(self, scenario: Scenario, seconds: float) -> Result:
        command = [*self.slow_disk.prefix, installed(LIMIT) / "limit", "sync", seconds]
        return self.slow_disk.check(parse(output("env", "-C", self.folder, *command)))


KINDS: list[type[System]] = [Baton, RocketMq, Kafka, Nats, Limit, Disk]
SYSTEMS = {kind.name: kind for kind in KINDS}
