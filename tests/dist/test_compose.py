"""Compose reads dist/compose.yaml, and the test starts its services in Docker's place."""

import json
import subprocess
from ipaddress import ip_network
from typing import Any

from containers import Container, Engine
from harness import CHECKOUT, IsolatedTest, Test, assert_port_outlives_broker, get, run, wait
from network import Network


def read_project(*variables: str) -> Any:
    compose = ["docker-compose", "-f", str(CHECKOUT / "dist/compose.yaml"), "config", "--format", "json"]
    return json.loads(run("env", *variables, *compose))


class Subnet(Test):
    def test_the_default_is_outside_of_dockers_pool(self) -> None:
        [addresses] = read_project()["networks"]["default"]["ipam"]["config"]
        pool = [f"172.{it}.0.0/16" for it in range(17, 32)] + ["192.168.0.0/16"]
        self.assertFalse(any(ip_network(addresses["subnet"]).overlaps(ip_network(it)) for it in pool))

    def test_one_variable_moves_the_network_and_what_brokers_know_of_it(self) -> None:
        project = json.dumps(read_project("BATON_NETWORK=10.9.8"))
        self.assertEqual((project.count("10.9.8.128/25"), project.count("172.")), (5, 0))


class Compose(IsolatedTest):
    def test_host_and_neighbours_outlive_the_master(self) -> None:
        project = read_project()
        [addresses] = project["networks"]["default"]["ipam"]["config"]
        engine = Engine(Network(self, addresses["gateway"], addresses["ip_range"]))
        services = sorted(project["services"].items(), key=lambda it: "depends_on" in it[1])
        running = {name: self.start_service(engine, name, service) for name, service in services}
        for name, service in services:
            wait(f"the health of {name}", is_healthy, running[name], service)

        brokers = engine.on_host("mqadmin", "clusterList", "-n", "127.0.0.1:9866")
        self.assertEqual(brokers.count("127.0.0.1:109"), 3, brokers)
        engine.on_host("mqadmin", "updateTopic", "-n", "127.0.0.1:9876", "-c", "DefaultCluster", "-t", "orders")
        engine.on_host("baton", "send", "orders", "before")

        def master() -> Container | None:
            return next((it for it in running.values() if get(f"http://{it.host}:10911/role/master")), None)

        first = wait("a master", master)
        assert_port_outlives_broker(first.pid, first.host)
        wait("a master", master).stop("KILL")
        wait("another master", master)
        engine.on_host("baton", "send", "orders", "after")
        send = ["mqadmin", "sendMessage", "-t", "orders", "-p", "proxied", "-n"]
        self.assertIn("SEND_OK", engine.on_host(*send, "127.0.0.1:8080"))
        self.assertIn("SEND_OK", running["namesrv0"].exec(*send, "proxy:8080"))
        self.run_python_example("127.0.0.1:8081")
        self.assertRegex(running["proxy"].exec("baton", "tail", "orders", "--no-follow"), "(?s)before.*after.*one tea")

    def start_service(self, engine: Engine, name: str, service: Any) -> Container:
        self.assertEqual(service["image"], engine.tag)
        container = Container(
            engine,
            name,
            *service["command"],
            entrypoint=service.get("entrypoint"),
            env=service["environment"],
            volumes={it["target"]: engine.volume(it["source"], it["target"]) for it in service.get("volumes", [])},
            read_only=service["read_only"],
        )
        for port in service["ports"]:
            engine.network.publish(container.host, port["target"], int(port["published"]))
        return container


def is_healthy(container: Container, service: Any) -> bool:
    assert container.is_running(), container.log()
    check = ["runc", "exec", container.id, *service["healthcheck"]["test"][1:]]
    return subprocess.run(check, capture_output=True).returncode == 0
