"""The image, with the commands that people have for apache/rocketmq."""

import re

from containers import IMAGE, STORE, Container, Engine
from harness import TIMEOUT, IsolatedTest, assert_port_outlives_broker, get, package, run, wait
from network import Network


class Image(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.network = Network(self)
        self.engine = Engine(self.network)

    def wait_until_host_is_told(self, namesrv: str, broker: str) -> None:
        wait(broker, lambda: broker in self.engine.on_host("mqadmin", "clusterList", "-n", namesrv, status=None))
        self.engine.on_host("baton", "send", "-n", namesrv, "orders", "hello")

    def test_size(self) -> None:
        self.assertLess(package(IMAGE).stat().st_size, 35_000_000)

    def test_without_arguments_it_serves_host_and_neighbours_from_a_read_only_root(self) -> None:
        dev = Container(self.engine, "dev", read_only=True)
        dev.wait_for("boot success")
        self.assertIn("uid=3000(rocketmq) gid=3000(rocketmq)", dev.exec("bash", "-c", "id"))
        for port in (9876, 10911):
            self.network.publish(dev.host, port, port)
        self.wait_until_host_is_told("127.0.0.1:9876", "127.0.0.1:10911")
        Container(self.engine, "neighbour", "baton", "tail", "-n", "dev:9876", "orders").wait_for("hello")
        self.run_python_example(f"127.0.0.1:{self.network.publish(dev.host, 8081)}")
        self.assertEqual(dev.stop(), 0)

    def test_it_trusts_a_network_only_if_that_is_the_containers_own(self) -> None:
        def trusted(host: str | None = None, **env: str) -> list[str]:
            printer = Container(self.engine, "printer", "-p", entrypoint=["mqnamesrv"], env=env, host=host)
            self.assertEqual(printer.process.wait(TIMEOUT), 0, printer.log())
            return re.findall("(?m)^trustedNetworks=(.+)", printer.log())

        self.assertEqual(trusted(), ["10.88.0.0/24"])
        self.assertEqual(trusted(BATON_TRUSTED_NETWORKS="10.1.0.0/16"), ["10.1.0.0/16"])
        self.assertEqual(trusted(BATON_TRUSTED_NETWORKS=""), [])
        self.assertEqual(trusted(KUBERNETES_SERVICE_HOST="10.96.0.1"), [])
        with_engine = self.network.add_host()
        run("ip", "-netns", with_engine, "link", "add", "name", "docker0", "up", "type", "bridge")
        self.assertEqual(trusted(with_engine), [])

    def test_it_has_authorities_for_a_bucket_with_https(self) -> None:
        dev = Container(self.engine, "dev")
        dev.wait_for("boot success")
        # Nothing listens there in the container. Without authorities the command would not even connect.
        bucket = ["objectStoreEndpoint=https://127.0.0.1:9000", "objectStoreBucket=backup"]
        keys = ["objectStoreAccessKey=key", "objectStoreSecretKey=secret"]
        said = dev.exec("sh", "-c", " ".join(["mqbroker restore --list", *bucket, *keys, "2>&1"]), status=1)
        self.assertIn("Connection refused", said)

    def test_a_volume_keeps_the_messages_of_dev(self) -> None:
        volumes = {STORE: self.engine.volume("store", STORE)}
        first = Container(self.engine, "dev", "brokerIP1=127.0.0.1:20911", volumes=volumes, read_only=True)
        first.wait_for("boot success")
        self.network.publish(first.host, 10911, 20911)
        self.wait_until_host_is_told(f"{first.host}:9876", "127.0.0.1:20911")
        self.assertEqual(first.stop(), 0)
        second = Container(self.engine, "dev", "baton", "dev", volumes=volumes)
        second.wait_for("boot success")
        self.assertIn("hello", second.exec("baton", "tail", "orders", "--no-follow"))

    def test_rocketmqs_commands(self) -> None:
        env = {"NAMESRV_ADDR": "rmqnamesrv:9876", "JAVA_OPT_EXT": "-Xms512m -Xmx512m", "HEAP_OPTS": "-Xmx1g"}
        (self.folder / "broker.conf").write_text("brokerName=mounted\n")
        volumes = {"/home/rocketmq/rocketmq-5.3.2/conf/broker.conf": self.folder / "broker.conf"}
        namesrv = Container(self.engine, "rmqnamesrv", "sh", "mqnamesrv")
        command = ["sh", "mqbroker", "--enable-proxy", "-c", "../conf/broker.conf"]
        broker = Container(self.engine, "rmqbroker", *command, env=env, volumes=volumes)
        proxy = Container(self.engine, "rmqproxy", "sh", "mqproxy", env=env)
        broker.wait_for(f"The broker[mounted, {broker.host}:10911] boot success")
        broker.exec("grep", "boot success", "/home/rocketmq/logs/rocketmqlogs/proxy.log")
        wait("the proxy", get, f"http://{proxy.host}:8081/health/ready")
        broker.exec("sh", "mqadmin", "updatetopic", "-t", "orders", "-c", "DefaultCluster")
        self.run_python_example(f"{proxy.host}:8081")
        assert_port_outlives_broker(broker.pid, broker.host)
        self.assertIn("one tea", proxy.exec("baton", "tail", "orders", "--no-follow"))
        self.assertEqual([it.stop() for it in (proxy, broker, namesrv)], [0, 0, 0])

    def test_roles(self) -> None:
        Container(self.engine, "a", "nameserver").wait_for("The Name Server boot success")
        Container(self.engine, "b", env={"NODE_ROLE": "broker"}).wait_for("The broker[b, ")
        keys = ["controllerDLegerGroup=g", "controllerDLegerPeers=n0-c:9878", "controllerDLegerSelfId=n0"]
        Container(self.engine, "c", "controller", *keys).wait_for("The Controller Server boot success")

    def test_the_recipe_of_testcontainers(self) -> None:
        self.follow_recipe("#!/bin/bash\n./mqnamesrv &\n./mqbroker -n localhost:9876")

    def test_that_recipe_with_grpc_and_a_file(self) -> None:
        self.follow_recipe("sh mqnamesrv & sh mqbroker -n localhost:9876 --enable-proxy -c ../conf/broker.conf")

    def follow_recipe(self, script: str) -> None:
        both = Container(self.engine, "both", "sh", "-c", script)
        namesrv, broker = (self.network.publish(both.host, it) for it in (9876, 10911))
        # It waits only until the ports are open.
        wait("the ports", lambda: all(f":{it} " in both.exec("netstat", "-ltn") for it in (9876, 10911, 10909)))
        settings = {"brokerIP1": "localhost", "listenPort": broker, "brokerPermission": 6}
        updates = (f"./mqadmin updateBrokerConfig -b localhost:10911 -k {key} -v {it}" for key, it in settings.items())
        both.exec("/bin/sh", "-c", " && ".join(updates))
        self.wait_until_host_is_told(f"localhost:{namesrv}", f"localhost:{broker}")

    def test_a_volume_of_roots_is_refused_with_the_cure(self) -> None:
        volume = self.folder / "volume"
        (volume / "lost+found").mkdir(parents=True)
        refused = Container(self.engine, "broker", "sh", "mqbroker", volumes={STORE: volume})
        refused.wait_for("chown -R 3000:3000")
        self.assertEqual(refused.process.wait(TIMEOUT), 1)
        run("chown", "-R", "3000:3000", volume)
        Container(self.engine, "broker", "broker", volumes={STORE: volume}, read_only=True).wait_for("boot success")
