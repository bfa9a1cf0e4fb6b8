"""The tarball, unpacked by an ordinary user into a folder with a blank in its name."""

import json
import os
from pathlib import Path
from typing import Any

from harness import IsolatedTest, assert_port_outlives_broker, get, package, read, run, wait


class Tarball(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        home = self.folder / "a user"
        home.mkdir()
        run("tar", "-xf", package("baton-*-linux-*.tar.gz"), "-C", home)
        run("chown", "-R", "4000", home)
        [self.top] = home.iterdir()
        self.logs = home / "logs/rocketmqlogs"
        env = {"HOME": home, "TMPDIR": home, "PATH": "/usr/bin:/bin"}
        self.user: dict[str, Any] = {"cwd": self.top, "env": env, "user": 4000, "group": 4000}

    def type(self, line: str, status: int = 0) -> str:
        return run("sh", "-ec", line, status=status, **self.user)

    def serve(self, line: str, log: str, text: str) -> int:
        pid = int(self.type(f"{line} >>nohup.out 2>&1 & echo $!"))
        wait(f"`{text}` in {log}", lambda: text in read(self.logs / log))
        return pid

    def shut_down(self, kind: str, pid: int) -> None:
        said = self.type(f"sh bin/mqshutdown {kind}")
        self.assertEqual(said, f"The mq{kind}({pid}) is running...\nSend shutdown request to mq{kind}({pid}) OK\n")
        wait(f"the end of mq{kind}", lambda: not Path(f"/proc/{pid}").exists())
        self.assertEqual(self.type(f"sh bin/mqshutdown {kind}", status=1), f"No mq{kind} running.\n")

    def test_rocketmqs_quick_start(self) -> None:
        namesrv = self.serve("nohup sh bin/mqnamesrv", "namesrv.log", "The Name Server boot success")
        broker = self.serve("nohup sh bin/mqbroker -n localhost:9876 --enable-proxy", "proxy.log", "broker[broker-a,")
        self.assertIn("boot success", read(self.logs / "broker.log"))
        wait("the registration", get, "http://127.0.0.1:10911/health/ready")
        self.type(f"kill -HUP {broker}")
        wait("a reload, and no restart", lambda: "was read again" in read(self.logs / "broker.log"))

        self.user["env"]["NAMESRV_ADDR"] = "localhost:9876"
        example = "sh bin/tools.sh org.apache.rocketmq.example.quickstart"
        self.assertEqual(self.type(f"{example}.Producer").count("sent to TopicTest"), 1000)
        assert_port_outlives_broker(broker, "127.0.0.1")
        self.start("consumer", *f"{example}.Consumer".split(), **self.user)
        wait("all messages", lambda: self.log("consumer").count("Hello RocketMQ") == 1000)
        self.type("sh bin/mqadmin updatetopic -n localhost:9876 -t orders -c DefaultCluster")
        self.run_python_example("localhost:8081", self.top)

        sent = json.loads(self.type("sh benchmark/producer.sh -w 2 -s 128 --rate 100 --duration 1s --json"))
        self.assertEqual(json.loads(self.type("sh benchmark/consumer.sh --json"))["acked"], sent["acked"])
        self.shut_down("broker", broker)
        self.shut_down("namesrv", namesrv)

    def test_controller_and_proxy(self) -> None:
        line = "nohup sh bin/mqcontroller -c conf/controller/quick-start/controller-n0.conf"
        line += " controllerDLegerPeers=n0-127.0.0.1:9878"
        self.shut_down("controller", self.serve(line, "controller.log", "boot success"))
        (self.top / "conf/rmq-proxy.json").write_text('{"grpcServerPort": 8082}')
        self.shut_down("proxy", self.serve("nohup sh bin/mqproxy -n localhost:9876", "proxy.log", ":8082"))

    def test_scripts_keep_what_the_user_gives(self) -> None:
        line = "ln -s bin/mqbroker link; ./link --supervised --enable-proxy -c conf/2m-noslave/broker-b.conf -m"
        self.assertIn("brokerName=broker-b", self.type(line))
        line = "sh bin/runbroker.sh org.apache.rocketmq.broker.BrokerStartup -m brokerName=b"
        self.assertIn("brokerName=b", self.type(line))
        self.assertIn("missing.conf: cannot read", self.type("sh bin/mqbroker -c missing.conf", status=1))
        self.assertIn("in place of 'Other'", self.type("sh bin/tools.sh Other", status=2))
        self.assertIn("Usage", self.type("sh bin/mqshutdown", status=2))

    def test_a_first_message_from_python(self) -> None:
        self.start("dev", "bin/baton", "dev", **self.user)
        wait("the start", lambda: "boot success" in self.log("dev"))
        self.run_python_example("127.0.0.1:8081", self.top)
        self.assertIn("one tea", self.type("bin/baton tail orders --no-follow"))

    def test_a_first_message_from_spring(self) -> None:
        self.start("dev", "bin/baton", "dev", **self.user)
        main = self.top / "examples/spring/src/main"
        path = f"{self.folder}:{main}/resources:{os.environ['BATON_SPRING_LIBRARIES']}/*"
        run("javac", "-proc:none", "-cp", path, "-d", self.folder, *main.glob("java/example/*.java"))
        wait("the start", lambda: "boot success" in self.log("dev"))
        folders = [f"-D{key}={self.folder}" for key in ("user.home", "java.io.tmpdir")]
        self.assertIn("received one tea", run("java", *folders, "-cp", path, "example.OrdersApplication"))

    def test_demo_up_and_down(self) -> None:
        report = json.loads(self.type("bin/baton demo --before 1s --after 1s --json").splitlines()[-1])
        self.assertEqual(report["lost"], 0)
        self.assertGreater(report["acknowledged"], 0)
        self.type("bin/baton up")
        self.assertIn("sent to orders", self.type("bin/baton send orders hello"))
        self.type("bin/baton down")
        self.assertIsNone(get("http://127.0.0.1:10911/health/live"))
