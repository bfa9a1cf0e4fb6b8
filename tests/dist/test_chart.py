"""The Helm chart in a real API server, whose pods run under runc."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from containers import Container, Engine
from control_plane import CORE, ApiError, ControlPlane
from harness import CHECKOUT, TIMEOUT, IsolatedTest, Test, assert_port_outlives_broker, get, run, wait
from kubelet import DNS_DELAY, DOMAIN, Kubelet
from network import Network

CHART = str(CHECKOUT / "dist/helm/baton")
SERVERS = ("controller", "nameserver", "broker", "proxy")
SEND = ("mqadmin", "sendMessage", "-p", "proxied", "-t")


class Values(Test):
    def test_the_defaults_pass_the_lint(self) -> None:
        run("helm", "lint", "--strict", CHART)

    def test_mistakes_are_named(self) -> None:
        mistakes = {
            "broker.replicas=2": "replicas",
            "controller.replicaCount=2": "replicaCount",
            "proxy.service.type=LoadBalancer": "proxy.service.address",
            "proxy.service.type=NodePort,proxy.service.address=mq.example": "nodePort",
            "tls.enabled=true": "enabled",
            "archive.endpoint=https://s3.example": "archive.bucket",
            "broker.sets[0].name=Broker_A": "Broker_A",
            "broker.sets[0].name=a,broker.sets[1].name=a": "the name a is taken",
            f"broker.sets[0].name={'a' * 50}": "shorten",
        }
        for values, expected in mistakes.items():
            self.assertIn(expected, run("helm", "template", CHART, "--set", values, status=1))

    def test_the_platform_can_choose_the_ids(self) -> None:
        ids = ("runAsUser", "runAsGroup", "fsGroup")
        pods = run("helm", "template", CHART, "--set", ",".join(f"podSecurityContext.{it}=null" for it in ids))
        self.assertIn('"runAsNonRoot":true', pods)
        self.assertNotRegex(pods, rf"\b({'|'.join(ids)})\b")

    def test_only_brokers_get_the_archive_and_its_secret(self) -> None:
        values = "archive.endpoint=https://s3.example,archive.bucket=orders,archive.existingSecret=keys"
        chart = run("helm", "template", CHART, "--set", values)
        self.assertEqual([chart.count(text) for text in ("objectStoreBucket=orders", 'secretName: "keys"')], [1, 1])

    def test_a_mesh_learns_every_port_of_the_pods(self) -> None:
        chart = run("helm", "template", CHART, "--set", "proxy.replicaCount=1")
        declared = set(re.findall(r"port: (\d+), appProtocol: tcp", chart))
        self.assertEqual(declared, set(re.findall(r"containerPort: (\d+)", chart)))

    def test_the_metrics_of_a_release_name_it(self) -> None:
        chart = run("helm", "template", "shop", CHART, "-n", "mq", "--set", "serviceMonitor.enabled=true")
        self.assertIn('targetLabel: baton_cluster, replacement: "mq/shop"', chart)


class Cluster(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.engine, self.api = Engine(Network(self)), ControlPlane(self)
        self.kubelet = Kubelet(self.api, self.engine)
        self.values: Any = {"drainSeconds": DNS_DELAY + 2, **{it: {} for it in SERVERS}}
        self.values["broker"] = {"config": "mappedFileSizeCommitLog=16777216", "sets": [{"name": "broker-a"}]}
        self.tls: list[str] = []

    def tearDown(self) -> None:
        self.kubelet.close()

    def apply(self, status: int = 0) -> str:
        values = json.dumps(self.values)
        return self.api.helm("upgrade", "--install", "baton", CHART, "-f", "-", input=values, status=status)

    def is_rolled_out(self) -> bool:
        self.kubelet.check()
        return all(
            it["status"].get("observedGeneration") == it["metadata"]["generation"]
            and it["status"].get("readyReplicas") == it["status"].get("updatedReplicas") == it["spec"]["replicas"]
            for it in self.api.call("GET", "/apis/apps/v1/namespaces/mq/statefulsets")["items"]
        )

    def install(self) -> None:
        self.apply()
        wait("the installation", self.is_rolled_out)
        wait("the Service", lambda: f"baton-nameserver.{DOMAIN}" in self.engine.network.names)
        for name, pod in self.kubelet.pods.items():
            self.assertTrue(pod.passes("livenessProbe"), name)
            self.assertNotRegex(pod.container.log(), "unknown key|no effect")

    def container(self, name: str) -> Container:
        return self.kubelet.pods[f"baton-{name}"].container

    def in_pod(self, *command: str) -> str:
        return self.container("nameserver-0").exec(*command)

    @contextmanager
    def load(self) -> Iterator[Container]:
        """Fails if a send fails, or an acknowledged message is missing afterwards. Each set has a topic of its name."""
        topics = []
        for row in map(str.split, self.in_pod("mqadmin", *self.tls, "clusterList").splitlines()):
            if row[2:3] == ["0"]:
                self.in_pod("mqadmin", *self.tls, "updateTopic", "-b", row[3], "-t", row[1])
                topics.append(row[1])
        self.assertCountEqual(topics, [it["name"] for it in self.values["broker"]["sets"]])
        env = {"NAMESRV_ADDR": f"baton-nameserver.{DOMAIN}:9876", "TOPICS": " ".join(topics)}
        volumes = {"/load.sh": Path(__file__).with_name("load.sh")}
        if self.tls:
            volumes |= {self.tls[1]: self.folder / "client.conf", "/ca.crt": self.folder / "ca.crt"}
        client = Container(self.engine, "client", "sh", "/load.sh", *self.tls, env=env, volumes=volumes)
        client.wait_for("offset", 20)
        yield client
        client.exec("touch", "/tmp/stop", status=None)
        status, lines = client.process.wait(TIMEOUT), client.log().splitlines()
        self.assertEqual((status, [it for it in lines if not it.startswith("{")]), (0, []))
        tail = ["baton", "tail", *self.tls, "--json", "--no-follow", "--last", "10000"]
        stored = {json.loads(it)["id"] for topic in topics for it in self.in_pod(*tail, topic).splitlines()}
        self.assertEqual({json.loads(it)["id"] for it in lines} - stored, set())
        self.assertEqual(self.kubelet.stopped_last, [])
        print(f"{len(lines)} sends", end=" ", flush=True)

    @contextmanager
    def update_of_everything(self) -> Iterator[None]:
        before = {it.container.host for it in self.kubelet.pods.values()}
        for server in SERVERS:
            self.values[server]["config"] = self.values[server].get("config", "") + "\n# changed"
        self.apply()
        yield
        wait("the update", self.is_rolled_out)
        self.assertEqual({it.container.host for it in self.kubelet.pods.values()} & before, set())

    def test_a_rolling_update_under_load(self) -> None:
        self.api.define("monitoring.coreos.com", "ServiceMonitor")
        self.values |= {"serviceMonitor": {"enabled": True}, "antiAffinity": "required"}
        self.values["broker"]["sets"].append({"name": "broker-b", "replicaCount": 2, "persistence": {"size": "5Gi"}})
        self.install()
        self.values["nameserver"] |= {"replicaCount": 4, "env": {"BATON_CONSOLE": "overview"}}
        with self.load(), self.update_of_everything():
            pass
        self.assertIn("BATON_CONSOLE=overview", self.in_pod("env"))
        broker = self.container("broker-a-0")
        assert_port_outlives_broker(broker.pid, broker.host)

        self.in_pod("mqadmin", "updateTopic", "-c", "DefaultCluster", "-t", "orders")
        self.run_python_example(self.endpoints({"kubernetes.io/service-name": "baton-proxy"}, "main")[0])
        for broker_set in ("broker-a", "broker-b"):
            self.assertIn("SEND_OK", self.in_pod(*SEND, broker_set, "-n", f"baton-proxy.{DOMAIN}:8080"))
        ports = {str(it["port"]) for it in self.api.call("GET", f"{CORE}/services/baton-proxy")["spec"]["ports"]}
        status = json.loads(str(get(f"http://{self.container('proxy-0').host}:8080/status.json")))
        self.assertLess({str(it["port"]) for it in status["brokerSets"]}, ports)
        monitor = self.api.call("GET", "/apis/monitoring.coreos.com/v1/namespaces/mq/servicemonitors/baton")["spec"]
        [scrape] = monitor["endpoints"]
        targets = self.endpoints(monitor["selector"]["matchLabels"], scrape["port"])
        self.assertEqual(["# TYPE" in str(get(f"http://{it}{scrape['path']}")) for it in targets], [True] * 14)

        self.values["controller"]["replicaCount"] = 5
        self.assertIn("has to stay 3", self.apply(status=1))
        self.api.helm("uninstall", "baton")
        wait("the end of all pods", lambda: not self.api.call("GET", f"{CORE}/pods")["items"])
        self.assertEqual(len(self.api.call("GET", f"{CORE}/persistentvolumeclaims")["items"]), 12)

    def test_with_secret_and_tls_an_update_waits_for_a_second_in_sync_replica(self) -> None:
        self.add_secrets()
        self.values["broker"]["replicaCount"] = self.values["proxy"]["replicaCount"] = 2
        self.install()
        last, namesrv = self.container("broker-a-1"), self.container("nameserver-0")
        self.assertIsNone(get(f"http://{last.host}:10911/health/live"))
        self.assertIn("\nfileReservedTime=99", last.exec("cat", "/tmp/conf/server.conf"))
        change = ["updateKvConfig", "-s", "a", "-k", "b", "-v", "c"]
        unsigned = self.engine.on_host("mqadmin", "--tls", *change, "-n", f"{namesrv.host}:9876", status=1)
        self.assertIn("needs a signature", unsigned)
        self.in_pod("mqadmin", *self.tls, *change)

        with self.load() as client:
            self.kubelet.unschedulable.add("baton-broker-a-0")
            self.evict("baton-broker-a-0")
            wait("a pending pod", lambda: "Pending" in str(self.api.find(f"{CORE}/pods/baton-broker-a-0")))
            self.assertRaisesRegex(ApiError, "disruption budget", self.evict, "baton-broker-a-1")
            with self.update_of_everything():
                # For longer than the hook waits without controllers.
                last.wait_for("waiting for another in-sync replica", self.values["drainSeconds"] + 3)
                client.wait_for("offset", client.log().count("offset") + 20)
                self.kubelet.unschedulable.clear()

    def test_applications_outside_and_with_a_sidecar(self) -> None:
        self.values["proxy"]["service"] = {"type": "NodePort", "address": "127.0.0.1", "nodePort": 30080}
        self.install()
        self.in_pod("mqadmin", "updateTopic", "-c", "DefaultCluster", "-t", "orders")
        for port in self.api.call("GET", f"{CORE}/services/baton-proxy")["spec"]["ports"]:
            self.engine.network.publish(self.container("proxy-0").host, port["port"], port["nodePort"])
        self.assertIn("SEND_OK", self.engine.on_host(*SEND, "orders", "-n", "127.0.0.1:30080"))

        pod = self.api.dry_run(f"{CORE}/pods", CHECKOUT / "conf/proxy/sidecar.yaml")["spec"]
        [sidecar], [application] = pod["initContainers"], pod["containers"]
        host = self.engine.network.add_host()

        def start(spec: Any) -> Container:
            self.assertEqual(spec["image"], self.engine.tag)
            env = {it["name"]: it.get("value", "") for it in spec["env"]}
            return Container(self.engine, spec["name"], *spec["args"], env=env, read_only=True, host=host)

        proxy = start(sidecar)
        proxy.wait_for("startup successfully")
        proxy.exec(*sidecar["startupProbe"]["exec"]["command"])
        start(application).wait_for("SEND_OK")

    def test_a_release_with_aliases_is_upgraded_only_once_they_are_off(self) -> None:
        self.kubelet.unschedulable |= {f"baton-{it}-{i}" for it in (*SERVERS, "broker-a") for i in range(3)}
        self.apply()
        path = f"{CORE}/configmaps/baton-broker-a"
        text = self.api.call("GET", path)["data"]["server.conf"]
        self.assertNotIn("enableFailoverAlias", text)
        older = re.sub("(controllerAddr=.*)", r"\1\nenableFailoverAlias=true", text)
        self.api.call("PATCH", f"{path}?fieldManager=helm", {"data": {"server.conf": older}})
        self.assertIn("failover aliases were removed", self.apply(status=1))
        turned_off = older + "\nenableFailoverAlias=false\n"
        self.api.call("PATCH", f"{path}?fieldManager=helm", {"data": {"server.conf": turned_off}})
        self.apply()

    def evict(self, pod: str) -> None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        self.api.call("POST", f"{CORE}/pods/{pod}/eviction", eviction)

    def endpoints(self, labels: dict[str, str], port_name: str) -> list[str]:
        return [
            f"{it['addresses'][0]}:{port['port']}"
            for part in self.api.endpoint_slices()
            for port in part["ports"] or []
            for it in part["endpoints"] or []
            if labels.items() <= part["metadata"]["labels"].items() and port["name"] == port_name
        ]

    def add_secrets(self) -> None:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
        authority = f"{request} -subj /CN=ca -keyout ca.key -out ca.crt"
        server = f"""{request} -subj /CN=baton -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:*.baton.{DOMAIN},DNS:*.{DOMAIN}"""
        for line in (authority, server):
            run(*line.split(), cwd=self.folder)
        secrets = {
            "tls": {it: (self.folder / it).read_text() for it in ("tls.crt", "tls.key", "ca.crt")},
            "auth": {
                "accessKey": "operators",
                "secretKey": "*it's\\n $(a) #secret\n",
                "otherSecretKey": "the-next-one",
                "broker.conf": "fileReservedTime=99",
            },
        }
        for name, files in secrets.items():
            self.api.call("POST", f"{CORE}/secrets", {"metadata": {"name": name}, "stringData": files})
            self.values[name] = {"existingSecret": name}
        (self.folder / "client.conf").write_text("tls.client.trustCertPath=/ca.crt\n")
        self.tls = ["--tls-config", "/tmp/conf/server.conf"]
