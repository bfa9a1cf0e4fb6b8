"""Plays scheduler, kubelet and cluster DNS: runs each pod at a new address, with its volumes, probes and hook."""

import os
import re
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Any

from containers import Container, Engine
from control_plane import CORE, ControlPlane
from harness import CHECKOUT, get, run

# A pod's name leads to its old address for so many seconds, as from a cache.
DNS_DELAY = 2
DOMAIN = "mq.svc.cluster.local"
# This image is the engine's, with the program that `make upgrade` builds.
LAST_RELEASE = "8e7528b1"
LAST_IMAGE = f"baton:{LAST_RELEASE}"
LAST_PROGRAM = Path(os.environ.get("BATON_RELEASE", CHECKOUT / "target/releases" / LAST_RELEASE), "bin/baton")


class Kubelet:
    def __init__(self, api: ControlPlane, engine: Engine) -> None:
        self.api, self.engine = api, engine
        self.pods: dict[str, Pod] = {}
        # Pods with these names stay pending.
        self.unschedulable: set[str] = set()
        # The pods that got SIGTERM while no other one of their StatefulSet passed its readiness probe.
        self.stopped_last: list[str] = []
        self.ended, self._threads = Event(), ThreadPoolExecutor(max_workers=64)
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": "node"}})
        self._tasks: list[Future[None]] = []
        self._tasks += [self._threads.submit(self._follow_pods), self._threads.submit(self._follow_endpoints)]

    def check(self) -> None:
        """Raises what has gone wrong in the background, such as a container that has ended by itself."""
        for task in self._tasks:
            if task.done():
                task.result()

    def close(self) -> None:
        self.ended.set()
        self._threads.shutdown()
        self.check()

    def _follow_pods(self) -> None:
        deleted: dict[str, Event] = {}
        while not self.ended.wait(0.5):
            for pod in self.api.call("GET", f"{CORE}/pods")["items"]:
                uid = pod["metadata"]["uid"]
                if uid not in deleted and pod["metadata"]["name"] not in self.unschedulable:
                    deleted[uid] = Event()
                    self._tasks.append(self._threads.submit(self._run, pod, deleted[uid]))
                if uid in deleted and "deletionTimestamp" in pod["metadata"]:
                    deleted[uid].set()

    def _follow_endpoints(self) -> None:
        """There is no kube-proxy, so the name of a Service leads straight to its ready pods."""
        history: deque[tuple[float, dict[str, list[str]]]] = deque()
        while not self.ended.wait(0.5):
            names: dict[str, list[str]] = {}
            for part in self.api.endpoint_slices():
                service = f"{part['metadata']['labels']['kubernetes.io/service-name']}.{DOMAIN}"
                for it in part["endpoints"] or []:
                    if it["conditions"]["ready"]:
                        name = f"{it['hostname']}.{service}" if "hostname" in it else service
                        names.setdefault(name, []).extend(it["addresses"])
            history.append((time.monotonic(), names))
            while history[0][0] < time.monotonic() - DNS_DELAY:
                self.engine.network.names = history.popleft()[1]

    def _run(self, manifest: Any, deleted: Event) -> None:
        name = manifest["metadata"]["name"]
        path = f"{CORE}/pods/{name}"
        self.api.call("POST", f"{path}/binding", {"metadata": {"name": name}, "target": {"name": "node"}})
        pod = self.pods[name] = Pod(self.api, self.engine, manifest)
        container, probe = pod.container, pod.spec["readinessProbe"]

        def report(ready: bool) -> None:
            since = time.strftime("%FT%TZ", time.gmtime())
            conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}]
            status = {"phase": "Running", "podIP": container.host, "conditions": conditions}
            self.api.call("PATCH", f"{path}/status", {"status": status})

        report(ready := False)
        deleted.wait(probe.get("initialDelaySeconds", 0))
        failures = 0
        while not deleted.wait(probe["periodSeconds"]):
            if self.ended.is_set():
                return
            assert container.is_running(), container.log()
            failures = 0 if pod.passes("readinessProbe") else failures + 1
            if failures == (probe["failureThreshold"] if ready else 0):
                report(ready := not ready)

        pod.update_volumes()
        command = pod.spec["lifecycle"]["preStop"]["exec"]["command"]
        hook = self.engine.test.start(container.id, "runc", "exec", container.id, *command)
        while hook.poll() is None:
            if self.ended.wait(0.1):
                return
        assert hook.returncode == 0, container.log()
        others = [it for it in list(self.pods.values()) if it.owner == pod.owner and it is not pod]
        if not any(it.passes("readinessProbe") for it in others):
            self.stopped_last.append(name)
        del self.pods[name]
        assert container.stop() == 0, container.log()
        self.engine.network.unplug(container.host)
        self.api.call("DELETE", f"{path}?gracePeriodSeconds=0")


class Pod:
    def __init__(self, api: ControlPlane, engine: Engine, manifest: Any) -> None:
        self.api, metadata, spec = api, manifest["metadata"], manifest["spec"]
        self.owner, [self.spec] = metadata["generateName"], spec["containers"]
        assert self.spec["image"] in (engine.tag, LAST_IMAGE)
        assert "{runAsUser}:{runAsGroup}".format(**spec["securityContext"]) == engine.config["User"]
        name, host = metadata["name"], engine.network.add_host()
        fields = {"metadata.name": name, "status.podIP": host}

        def value(source: Any) -> str:
            if secret := source.get("secretKeyRef"):
                return api.secret(secret["name"])[secret["key"]]
            return str(fields[source["fieldRef"]["fieldPath"]])

        env = {
            it["name"]: value(it["valueFrom"]) if "valueFrom" in it else it.get("value", "") for it in self.spec["env"]
        }
        self.folder = engine.test.folder / metadata["uid"]
        self._volumes, self._group = spec["volumes"], spec["securityContext"].get("fsGroup", 0)
        folders = self.update_volumes()
        hosts = self.folder / "hosts"
        hosts.write_text(f"127.0.0.1 localhost\n{host} {name}.{spec.get('subdomain', 'pod')}.{DOMAIN} {name}\n")
        volumes = {"/etc/hosts": hosts} | {it["mountPath"]: folders[it["name"]] for it in self.spec["volumeMounts"]}
        if self.spec["image"] == LAST_IMAGE:
            volumes[f"{engine.env['ROCKETMQ_HOME']}/lib/baton"] = LAST_PROGRAM
            # It needs libraries that today's image lacks.
            volumes |= {f"/lib/{Path(it).name}": Path(it) for it in re.findall(r"=> (/\S+)", run("ldd", LAST_PROGRAM))}
        self.container = Container(
            engine,
            name,
            *(re.sub(r"\$\((\w+)\)", lambda found: env[found[1]], it) for it in self.spec.get("args", [])),
            entrypoint=self.spec["command"],
            env={"KUBERNETES_SERVICE_HOST": "10.96.0.1", **env},
            volumes=volumes,
            read_only=self.spec["securityContext"]["readOnlyRootFilesystem"],
            host=host,
        )

    def passes(self, probe: str) -> bool:
        http, timeout = self.spec[probe]["httpGet"], self.spec[probe]["timeoutSeconds"]
        [port] = (it["containerPort"] for it in self.spec["ports"] if it["name"] == http["port"])
        return get(f"{http['scheme'].lower()}://{self.container.host}:{port}{http['path']}", timeout) is not None

    def update_volumes(self) -> dict[str, Path]:
        """A kubelet does so about once a minute."""
        return {it["name"]: self._volume(it) for it in self._volumes}

    def _volume(self, volume: Any) -> Path:
        """Every volume belongs to root, and is open only to the pod's fsGroup."""
        folder, files = Path(self.folder, volume["name"]), {}
        if source := volume.get("persistentVolumeClaim"):
            folder = self.folder.with_name(source["claimName"])
            (folder / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        elif source := volume.get("configMap"):
            # `helm uninstall` deletes it before the pod ends.
            files = (self.api.find(f"{CORE}/configmaps/{source['name']}") or {"data": {}})["data"]
        elif source := volume.get("secret"):
            files = self.api.secret(source["secretName"])
            files = {it["path"]: files[it["key"]] for it in source.get("items", [])} or files
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self._group)
        folder.chmod(0o2750 if files else 0o2770)
        for name, text in files.items():
            (folder / ".next").write_text(text)
            (folder / ".next").chmod(source["defaultMode"])
            (folder / ".next").replace(folder / name)
        return folder
