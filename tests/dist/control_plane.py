"""A real etcd, API server and controller manager on 127.0.0.1."""

import base64
import json
import os
from contextlib import closing, suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from harness import ANY_CERTIFICATE, TIMEOUT, IsolatedTest, run, wait

CORE = "/api/v1/namespaces/mq"


class ApiError(Exception):
    pass


class ControlPlane:
    def __init__(self, test: IsolatedTest) -> None:
        self.folder, self.token = test.folder, os.urandom(16).hex()
        (self.folder / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        cluster = {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}
        kubeconfig = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "mq"}}],
            "current-context": "test",
        }
        (self.folder / "kubeconfig").write_text(json.dumps(kubeconfig))
        run("openssl", "genrsa", "-out", self.folder / "accounts.key")

        def start(line: str) -> None:
            test.start(line.split()[0], *line.split(), cwd=self.folder, env={"PATH": os.environ["PATH"]})

        start("etcd --unsafe-no-fsync")
        start("""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --bind-address=127.0.0.1
            --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24
            --token-auth-file=tokens --service-account-issuer=test --service-account-key-file=accounts.key
            --service-account-signing-key-file=accounts.key""")
        wait("the API server", self.find, "/apis/networking.k8s.io/v1/servicecidrs/kubernetes")
        start("""kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
            --controllers=statefulset,endpointslice,disruption,serviceaccount,garbagecollector""")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": "mq", "labels": labels}})
        wait("the controller manager", self.find, f"{CORE}/serviceaccounts/default")

    def call(self, method: str, path: str, body: object = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        return self._request(method, path, kind, json.dumps(body) if body else None)

    def dry_run(self, path: str, manifest: Path) -> Any:
        """Returns what the API server would store."""
        url = f"{path}?dryRun=All&fieldValidation=Strict"
        return self._request("POST", url, "application/yaml", manifest.read_text())

    def _request(self, method: str, path: str, kind: str, body: str | None) -> Any:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        with closing(HTTPSConnection("127.0.0.1", 6443, context=ANY_CERTIFICATE, timeout=TIMEOUT)) as connection:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            if answer.status >= 300:
                raise ApiError(f"{method} {path}: {answer.read().decode()}")
            return json.load(answer)

    def find(self, path: str) -> Any:
        with suppress(OSError, ApiError):
            return self.call("GET", path)

    def secret(self, name: str) -> dict[str, str]:
        data = self.call("GET", f"{CORE}/secrets/{name}")["data"]
        return {key: base64.b64decode(it).decode() for key, it in data.items()}

    def endpoint_slices(self) -> Any:
        return self.call("GET", "/apis/discovery.k8s.io/v1/namespaces/mq/endpointslices")["items"]

    def define(self, group: str, kind: str) -> None:
        """Lets the API server store an operator's kind, with any fields."""
        plural, schema = f"{kind.lower()}s", {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        self.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        wait(kind, self.find, f"/apis/{group}/v1/{plural}")

    def helm(self, *arguments: str, **options: Any) -> str:
        env = {"PATH": os.environ["PATH"], "HOME": self.folder, "KUBECONFIG": self.folder / "kubeconfig"}
        return run("helm", *arguments, env=env, **options)
