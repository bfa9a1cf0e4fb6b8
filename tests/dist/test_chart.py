"""The Helm chart in a real API server, whose pods run under runc."""

import json
import os
import re
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from containers import Container, Engine
from control_plane import CORE, ApiError, ControlPlane
from harness import CHECKOUT, TIMEOUT, IsolatedTest, Test, assert_port_outlives_broker, get, run, wait
from kubelet import DNS_DELAY, DOMAIN, LAST_PROGRAM, LAST_RELEASE, Kubelet, Pod
from network import Network

CHART = str(CHECKOUT / "dist/helm/baton")
SERVERS = ("controller", "nameserver", "broker", "proxy")
SEND = ("mqadmin", "sendMessage", "-p", "proxied", "-t")
READY = ("baton", "health", "http://127.0.0.1:8081/health/ready")
OPEN = {"generate": [], "trustedNetworks": ["0.0.0.0/0"]}


def render(values: str, *options: str, status: int = 0) -> str:
    """Without a cluster the chart generates nothing."""
    secrets = ",".join(f"{it}.existingSecret={it}" for it in ("auth", "users", "tls"))
    return run(
        "helm",
        "template",
        "shop",
        CHART,
        "--set-json=generate=[]",
        "--set",
        f"{secrets},{values}",
        *options,
        status=status,
    )


class Values(Test):
    def test_the_defaults_pass_the_lint(self) -> None:
        run("helm", "lint", "--strict", CHART)

    def test_another_declaration_gets_another_job(self) -> None:
        job = re.compile(r"kind: Job\s+metadata:\s+name: (\S+-declaration-\S+)")
        names = [job.findall(render(f"declaration.topics[0].name={it}")) for it in ("orders", "orders", "payments")]
        self.assertEqual(names[0], names[1])
        self.assertNotEqual(names[0], names[2])

    def test_mistakes_are_named(self) -> None:
        mistakes = {
            "broker.replicas=2": "replicas",
            "controller.replicaCount=2": "replicaCount",
            "proxy.service.type=LoadBalancer": "proxy.service.address",
            "proxy.service.type=NodePort,proxy.service.address=mq.example": "nodePort",
            "proxy.service.type=LoadBalancer,proxy.service.address=mq.example,users.existingSecret=,"
            "trustedNetworks={10.244.0.0/16}": "may pass for pods",
            "tls.enabled=true": "enabled",
            "auth.existingSecret=": "users need the shared secret",
            "users.existingSecret=": "trustedNetworks",
            "tls.existingSecret=,serviceMonitor.enabled=true": "plain text",
            "tls.existingSecret=,generate={tls}": "without a cluster",
            "archive.endpoint=https://s3.example": "archive.bucket",
            "broker.sets[0].name=Broker_A": "Broker_A",
            "broker.sets[0].name=a,broker.sets[1].name=a": "the name a is taken",
            f"broker.sets[0].name={'a' * 50}": "shorten",
        }
        for values, expected in mistakes.items():
            self.assertIn(expected, render(values, status=1))

    def test_the_platform_can_choose_the_ids(self) -> None:
        ids = ("runAsUser", "runAsGroup", "fsGroup")
        pods = render(",".join(f"podSecurityContext.{it}=null" for it in ids))
        self.assertIn('"runAsNonRoot":true', pods)
        self.assertNotRegex(pods, rf"\b({'|'.join(ids)})\b")

    def test_only_brokers_get_the_archive_and_its_secret(self) -> None:
        values = "archive.endpoint=https://s3.example,archive.bucket=orders,archive.existingSecret=keys"
        chart = render(values)
        self.assertEqual([chart.count(text) for text in ("objectStoreBucket=orders", 'secretName: "keys"')], [1, 1])

    def test_a_mesh_learns_every_port_of_the_pods(self) -> None:
        chart = render("proxy.replicaCount=1")
        declared = set(re.findall(r"port: (\d+), appProtocol: tcp", chart))
        self.assertEqual(declared, set(re.findall(r"containerPort: (\d+)", chart)))

    def test_the_metrics_of_a_release_name_it(self) -> None:
        chart = render("serviceMonitor.enabled=true", "-n", "mq")
        self.assertIn('targetLabel: baton_cluster, replacement: "mq/shop"', chart)

    def test_prometheus_gets_no_secret_if_its_network_is_trusted(self) -> None:
        self.assertNotIn("basicAuth", render("serviceMonitor.enabled=true,trustedNetworks={10.244.0.0/16}"))


class Cluster(IsolatedTest):
    def setUp(self) -> None:
        super().setUp()
        self.engine, self.api = Engine(Network(self)), ControlPlane(self)
        self.kubelet = Kubelet(self.api, self.engine)
        self.values: Any = {"drainSeconds": DNS_DELAY + 2, **{it: {} for it in SERVERS}}
        self.values["broker"] = {"config": "mappedFileSizeCommitLog=16777216", "sets": [{"name": "broker-a"}]}
        self.chart = CHART

    def tearDown(self) -> None:
        self.kubelet.close()

    def apply(self, status: int = 0) -> str:
        values = json.dumps(self.values)
        return self.api.helm("upgrade", "--install", "baton", self.chart, "-f", "-", input=values, status=status)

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

    def profile(self, users: str | None = "baton-users", tls: str | None = "baton-authority") -> Path:
        """Writes a client's profile, which has the same path in containers. The arguments name Secrets."""
        folder, profile = self.folder / "profile", dict[str, str]()
        folder.mkdir(exist_ok=True)
        if users:
            profile |= {"accessKey": "admin", "secretKey": self.api.secret(users)["adminPassword"]}
        if tls:
            (folder / "ca.pem").write_text(self.api.secret(tls)["ca.crt"])
            profile["trustCertPath"] = str(folder / "ca.pem")
        (folder / "profile.yml").write_text(json.dumps(profile))
        return folder / "profile.yml"

    @contextmanager
    def load(self, profile: Path) -> Iterator[Container]:
        """Fails if a send fails, or an acknowledged message is missing afterwards. Each set has a topic of its name."""
        env = {"NAMESRV_ADDR": f"baton-nameserver.{DOMAIN}:9876", "BATON_PROFILE": str(profile)}
        volumes = {"/load.sh": Path(__file__).with_name("load.sh"), str(profile.parent): profile.parent}
        operator, topics = Container(self.engine, "operator", "sleep", "1d", env=env, volumes=volumes), []
        for row in map(str.split, operator.exec("mqadmin", "clusterList").splitlines()):
            if row[2:3] == ["0"]:
                operator.exec("mqadmin", "updateTopic", "-b", row[3], "-t", row[1])
                topics.append(row[1])
        self.assertCountEqual(topics, [it["name"] for it in self.values["broker"]["sets"]])
        env["TOPICS"] = " ".join(topics)
        client = Container(self.engine, "client", "sh", "/load.sh", env=env, volumes=volumes)
        client.wait_for("offset", 20)
        yield client
        client.exec("touch", "/tmp/stop", status=None)
        status, lines = client.process.wait(TIMEOUT), client.log().splitlines()
        self.assertEqual((status, [it for it in lines if not it.startswith("{")]), (0, []))
        tail = ["baton", "tail", "--json", "--no-follow", "--last", "10000"]
        stored = {json.loads(it)["id"] for topic in topics for it in operator.exec(*tail, topic).splitlines()}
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
        profile = self.profile()
        with self.load(profile), self.update_of_everything():
            pass
        self.assertIn("BATON_CONSOLE=overview", self.in_pod("env"))
        for name, pod in self.kubelet.pods.items():
            # A proxy's user may only look names up.
            command = "topicList" if "proxy" in name else "clusterList"
            self.assertIn("broker-b", pod.container.exec("mqadmin", command), name)
        self.assertEqual(os.listdir(self.kubelet.pods["baton-proxy-0"].folder / "users"), ["proxyPassword"])
        env, volumes = {"BATON_PROFILE": str(profile)}, {str(profile.parent): profile.parent}
        application = Container(self.engine, "application", "sleep", "1d", env=env, volumes=volumes)
        for broker_set in ("broker-a", "broker-b"):
            through_proxy = (*SEND, broker_set, "-n", f"{self.container('proxy-0').host}:8080")
            self.assertIn("SEND_OK", application.exec(*through_proxy))
        self.container("proxy-0").exec(*through_proxy, status=1)
        ports = {str(it["port"]) for it in self.api.call("GET", f"{CORE}/services/baton-proxy")["spec"]["ports"]}
        login = f"proxy:{self.api.secret('baton-users')['proxyPassword']}"
        status = json.loads(str(get(f"https://{self.container('proxy-0').host}:8080/status.json", login=login)))
        self.assertLess({str(it["port"]) for it in status["brokerSets"]}, ports)
        self.assertEqual(self.scrape(), [True] * 14)

        self.values["controller"]["replicaCount"] = 5
        self.assertIn("has to stay 3", self.apply(status=1))
        self.api.helm("uninstall", "baton")
        wait("the end of all pods", lambda: not self.api.call("GET", f"{CORE}/pods")["items"])
        self.assertEqual(len(self.api.call("GET", f"{CORE}/persistentvolumeclaims")["items"]), 12)

    def test_with_its_own_secrets_an_update_waits_for_a_second_in_sync_replica(self) -> None:
        self.add_certificate()
        self.add_secret("auth", {"secret": "*it's\\n $(a) #secret\n", "broker.conf": "fileReservedTime=99"})
        self.add_secret("users", {"adminPassword": 'it\'s "\\n" $(a)', "proxyPassword": '*it\'s "\\" #b\n'})
        self.values["broker"]["replicaCount"] = self.values["proxy"]["replicaCount"] = 2
        self.install()
        last = self.container("broker-a-1")
        self.assertIsNone(get(f"http://{last.host}:10911/health/live"))
        self.assertIn("\nfileReservedTime=99", last.exec("cat", "/tmp/conf/server.conf"))
        change = ["mqadmin", "updateKvConfig", "-s", "a", "-k", "b", "-v", "c"]
        unsigned = [*change, "-n", f"baton-nameserver.{DOMAIN}:9876", "2>&1"]
        self.assertIn("code 16", self.container("proxy-0").exec("sh", "-c", " ".join(unsigned), status=1))
        self.in_pod(*change)

        with self.load(self.profile("users", "tls")) as client:
            old = self.api.secret("auth")["secret"].strip()
            for lines in (
                f"{old}\naccept the-next-one-is-long",
                f"the-next-one-is-long\naccept {old}",
                "the-next-one-is-long",
            ):
                self.api.call("PATCH", f"{CORE}/secrets/auth", {"stringData": {"secret": lines}})
                for pod in self.kubelet.pods.values():
                    pod.update_volumes()
                # Nothing tells when a server has read the file, which takes 2 s at most.
                time.sleep(4)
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
        profile = self.profile()
        self.assertIn("SEND_OK", self.engine.on_host(*SEND, "orders", "-n", "127.0.0.1:30080", BATON_PROFILE=profile))

        example, first = CHECKOUT / "conf/proxy/sidecar.yaml", self.container("proxy-0")
        folders = {it: self.folder / it for it in ("mqproxy", "login")}
        for folder in folders.values():
            folder.mkdir()
        for command, file in re.findall(r"exec baton-proxy-0 -- (.*) >(\S+)", example.read_text()):
            (folders["mqproxy"] / file).write_text(first.exec("sh", "-c", command))
        self.in_pod("mqadmin", "createUser", "-u", "shop", "-p", "change-me")
        self.in_pod("mqadmin", "createAcl", "-s", "User:shop", "-r", "Topic:orders", "-a", "Pub", "-d", "Allow")
        (folders["login"] / "profile.yml").write_text("accessKey: shop\nsecretKey: change-me\n")
        pod = self.api.dry_run(f"{CORE}/pods", example)["spec"]
        [sidecar], [application] = pod["initContainers"], pod["containers"]
        host = self.engine.network.add_host()

        def start(spec: Any) -> Container:
            self.assertEqual(spec["image"], self.engine.tag)
            env = {it["name"]: it.get("value", "") for it in spec["env"]}
            volumes = {it["mountPath"]: folders[it["name"]] for it in spec["volumeMounts"] if it["name"] in folders}
            return Container(
                self.engine, spec["name"], *spec["args"], env=env, volumes=volumes, read_only=True, host=host
            )

        proxy = start(sidecar)
        proxy.wait_for("startup successfully")
        proxy.exec(*sidecar["startupProbe"]["exec"]["command"])
        wait("the sidecar", lambda: "broker sets" in proxy.exec(*READY, status=None))
        start(application).wait_for("SEND_OK")

    def test_the_job_applies_the_declaration(self) -> None:
        self.api.call("POST", f"{CORE}/secrets", {"metadata": {"name": "logins"}, "stringData": {"shop": "change-me"}})
        self.values["declaration"] = {
            "topics": [{"name": "orders", "type": "FIFO"}],
            "users": [{"name": "shop", "passwordFile": "/etc/baton/passwords/shop"}],
            "passwordSecret": "logins",
        }
        self.install()
        [job] = self.api.call("GET", "/apis/batch/v1/namespaces/mq/jobs")["items"]
        pod = {"metadata": job["metadata"] | {"generateName": "job"}, "spec": job["spec"]["template"]["spec"]}
        container = Pod(self.api, self.engine, pod).container
        self.assertEqual(container.process.wait(TIMEOUT), 0, container.log())
        self.assertRegex(self.in_pod("baton", "export"), r"(?s)name: orders\s+type: FIFO.*name: shop")

    def test_secrets_are_made_once_and_never_replaced(self) -> None:
        self.start_no_pods()
        self.apply()
        made = {it: self.api.secret(f"baton-{it}") for it in ("secret", "users", "authority")}
        authority = made["authority"]["authority.pem"]
        self.assertEqual(
            run("openssl", "pkey", "-pubout", input=authority),
            run("openssl", "x509", "-pubkey", "-noout", input=authority),
        )
        run("openssl", "pkcs8", "-nocrypt", input=authority)

        made["secret"]["secret"] += "\naccept the-next-one"
        self.api.call("PATCH", f"{CORE}/secrets/baton-secret", {"stringData": made["secret"]})
        self.apply()
        self.api.helm("rollback", "baton", "1")
        self.api.helm("uninstall", "baton")
        self.apply()
        self.assertEqual({it: self.api.secret(f"baton-{it}") for it in made}, made)

        self.values["generate"] = ["auth", "users"]
        self.assertIn("with and without TLS", self.apply(status=1))
        del self.values["generate"]
        self.api.call("DELETE", f"{CORE}/secrets/baton-users")
        self.assertIn("run with the Secret baton-users", self.apply(status=1))

    def test_an_upgrade_from_the_last_release_fails_no_send(self) -> None:
        self.upgrade_under_load(tls=None)
        broker = self.container("broker-a-0")
        assert_port_outlives_broker(broker.pid, broker.host)
        self.in_pod("mqadmin", "updateTopic", "-c", "DefaultCluster", "-t", "orders")
        self.run_python_example(self.endpoints({"kubernetes.io/service-name": "baton-proxy"}, "main")[0])

    def test_nor_does_one_with_secret_and_tls(self) -> None:
        self.add_certificate()
        self.add_secret("auth", {"accessKey": "us", "secretKey": "*it's\\n $(a) #secret\n", "otherSecretKey": "next"})
        self.upgrade_under_load(tls="tls")
        self.in_pod("mqadmin", "updateKvConfig", "-s", "a", "-k", "b", "-v", "c")

    def upgrade_under_load(self, tls: str | None) -> None:
        if not LAST_PROGRAM.exists():
            self.skipTest("`make released-programs` builds the last release")
        self.use_chart_of(LAST_RELEASE)
        self.values |= {**OPEN, "image": {"tag": LAST_RELEASE}}
        self.install()
        self.chart = CHART
        self.values["image"] = {}
        with self.load(self.profile(None, tls)), self.update_of_everything():
            pass

    def use_chart_of(self, commit: str) -> None:
        run("git", "-C", CHECKOUT, "archive", "-o", self.folder / "last.tar", commit, "dist/helm")
        run("tar", "-xf", "last.tar", cwd=self.folder)
        self.chart = str(self.folder / "dist/helm/baton")

    def start_no_pods(self) -> None:
        self.kubelet.unschedulable |= {f"baton-{it}-{i}" for it in (*SERVERS, "broker-a") for i in range(3)}

    def scrape(self) -> list[bool]:
        """Does what the ServiceMonitor says. Returns for each target whether only that brings its metrics."""

        def value(selector: Any) -> str:
            return self.api.secret(selector["name"])[selector["key"]]

        monitor = self.api.call("GET", "/apis/monitoring.coreos.com/v1/namespaces/mq/servicemonitors/baton")["spec"]
        roles, results = {it.container.host: it.spec["name"] for it in self.kubelet.pods.values()}, []
        for job in monitor["endpoints"]:
            choice = job["relabelings"][0]
            login = ":".join(value(job["basicAuth"][it]) for it in ("username", "password"))
            tls = ssl.create_default_context(cadata=value(job["tlsConfig"]["ca"]["secret"]))
            for target in self.endpoints(monitor["selector"]["matchLabels"], job["port"]):
                if (roles[target.split(":")[0]] == choice["regex"]) == (choice["action"] == "keep"):
                    url = f"{job['scheme']}://{target}{job['path']}"
                    results.append("# TYPE" in str(get(url, login=login, tls=tls)) and get(url) is None)
        return results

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

    def add_certificate(self) -> None:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
        authority = f"{request} -subj /CN=ca -keyout ca.key -out ca.crt"
        server = f"""{request} -subj /CN=baton -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:*.baton.{DOMAIN},DNS:*.{DOMAIN}"""
        for line in (authority, server):
            run(*line.split(), cwd=self.folder)
        self.add_secret("tls", {it: (self.folder / it).read_text() for it in ("tls.crt", "tls.key", "ca.crt")})

    def add_secret(self, key: str, files: dict[str, str]) -> None:
        self.api.call("POST", f"{CORE}/secrets", {"metadata": {"name": key}, "stringData": files})
        self.values[key] = {"existingSecret": key}
