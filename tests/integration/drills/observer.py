"""The independent client of the drills, which decides whether a cluster works by using it.

It reads no health that Holdfast reports, and shares no code with Holdfast's own probes.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import secrets
import ssl
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import yaml

from tests.integration.drills import upstream_dns, volume_users
from tests.integration.lifecycle.applications import ApplicationUsers
from tests.support.installed_cluster import FIRST, InstalledCluster

POD_S = 25.0
ROUTE_S = 5.0
_INGRESSES = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
_DEFAULT = "/api/v1/namespaces/default"
DATABASE_POD = f"{_DEFAULT}/pods/db-0"
_FAILURES = (OSError, http.client.HTTPException, AssertionError)
_FROM_DATABASE = "copy (select where false) to program 'timeout 5 wget -qO/dev/null http://web'"
"""Has a pod that ran before the accident resolve a Service and connect to it, without the API."""
_NEW_POD = """
fail() { echo "$1" >/dev/termination-log; exit 1; }
get() { /bin/wget -T "$1" -qO/dev/null "http://$2.default.svc.cluster.local"; }
echo >/tmp/index.html; httpd -p 8080 -h /tmp
get 10 web || fail "an old Service does not answer"
timeout 6 nslookup -type=a "$OUTSIDE" | grep -q "^Name:" || fail "an outside name does not resolve"
end=$(($(date +%s) + 10))
until get 1 "$SERVICE"; do
    [ "$(date +%s)" -lt $end ] || fail "its new Service does not answer"
    sleep 0.1
done
"""
"""What a new pod does. It is the only backend of its own Service."""


class ClusterObserver:
    """Uses the site, the database, the API, new pods and Services, and outside names."""

    def __init__(self, cluster: InstalledCluster) -> None:
        self.cluster = cluster
        self.nodes: Collection[str] = list(cluster.names)
        """The nodes on which a new pod must run."""
        self.rows: set[int] = set()
        """The acknowledged rows. Reduce it to the backed-up ones where data is destroyed."""
        self.checks: dict[str, Callable[[], object]] = {}
        """What else must work, by name. Each raises AssertionError or OSError if it does not."""
        self.log_in()

    @property
    def users(self) -> ApplicationUsers:
        return ApplicationUsers(self.cluster)

    def log_in(self) -> None:
        """Take the administrator's credentials from the first machine."""
        config = yaml.safe_load(
            self.cluster.run(FIRST, "cat", "/var/lib/holdfast/admin.kubeconfig")
        )
        ca = base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"])
        user, file = config["users"][0]["user"], self.cluster.machines.directory / "admin.pem"
        parts = (base64.b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key"))
        file.touch(0o600)
        file.write_bytes(b"".join(parts))
        self._tls = ssl.create_default_context(cadata=ca.decode())
        self._tls.load_cert_chain(file)

    def request(self, method: str, path: str, body: object = None, on: str = FIRST) -> Any:
        """Send a REST request that must succeed to a control node, and return the reply."""
        address = self.cluster.addresses[on]
        client = http.client.HTTPSConnection(address, 6443, timeout=10, context=self._tls)
        with contextlib.closing(client), self.cluster.machines.lan.namespace("lan").entered():
            headers = {"Content-Type": "application/json"}
            client.request(method, path, json.dumps(body) if body else None, headers)
            response = client.getresponse()
            data = response.read()
        assert response.status < 300, f"{method} {path}: {response.status} {data[:300]!r}"
        return json.loads(data)

    def symptoms(self) -> list[str]:
        """Try everything once, and return what does not work. `check_volumes` must hold."""
        self.check_volumes()
        users = self.users
        checks = {
            "the database": self.write_row,
            "DNS and Services in the database's pod": partial(users.query, _FROM_DATABASE),
            **self.checks,
        }
        for name, address in self.cluster.addresses.items():
            if name.startswith("control"):
                checks[f"the site on {name}"] = partial(users.fetch, [address])
                checks[f"the API on {name}"] = partial(self._write_object, name)
        pods = {f"a new pod on {node}": partial(self._run_pod, node) for node in self.nodes}
        return _failures(checks) or _failures(pods)

    def write_row(self) -> None:
        """Insert a row, and remember it once the database has acknowledged it."""
        self.users.query(f"insert into rows values ({(row := time.time_ns())})")
        self.rows.add(row)

    def check_rows(self) -> None:
        """Assert that the database has all of `rows`."""
        assert not self.rows - self.users.stored_rows(), "acknowledged rows were lost"

    def check_volumes(self) -> None:
        """Assert that no two containers use one volume, because nothing undoes their writes."""
        shared = volume_users.shared_volumes(self.cluster.machines)
        assert not shared, f"several containers have processes on one volume: {shared}"

    def check_database_pod(self) -> None:
        """Assert that the database's pod has processes, and is not stuck in its deletion."""
        metadata = self.request("GET", DATABASE_POD)["metadata"]
        assert "deletionTimestamp" not in metadata, "it is still terminating"
        assert volume_users.count(self.cluster.machines), "no process has its volume"

    def check_stateful_sets(self) -> None:
        """Assert that every StatefulSet has a ready pod."""
        items = self.request("GET", "/apis/apps/v1/namespaces/default/statefulsets")["items"]
        down = [
            item["metadata"]["name"] for item in items if not item["status"].get("readyReplicas")
        ]
        assert not down, f"{', '.join(down)} has no ready pod"

    def add_route(self, machine: str) -> None:
        """Assert that a machine's gateway serves a new Ingress, and so follows the cluster."""
        name, deadline = f"observer-{time.time_ns()}", time.monotonic() + ROUTE_S
        backend = {"service": {"name": "web", "port": {"number": 80}}}
        paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
        spec = {"rules": [{"host": name, "http": {"paths": paths}}]}
        self.request("POST", _INGRESSES, {"metadata": {"name": name}, "spec": spec})
        curl = (
            "curl",
            "-sf",
            "--noproxy",
            "*",
            "-m5",
            "-H",
            f"Host: {name}",
            self.cluster.addresses[machine],
        )
        try:
            while self.cluster.machines.lan.namespace("lan").attempt(*curl).returncode:
                assert time.monotonic() < deadline, "it is not served"
                time.sleep(0.3)
        finally:
            self.request("DELETE", f"{_INGRESSES}/{name}")

    def _write_object(self, machine: str) -> None:
        body = {"metadata": {"generateName": "observer-"}}
        name = self.request("POST", f"{_DEFAULT}/configmaps", body, machine)["metadata"]["name"]
        self.request("DELETE", f"{_DEFAULT}/configmaps/{name}", on=machine)

    def _run_pod(self, node: str) -> None:
        name = f"observer-{secrets.token_hex(5)}"
        metadata = {"name": name, "labels": {"observer": name}}
        service = {"selector": metadata["labels"], "ports": [{"port": 80, "targetPort": 8080}]}
        variables = {"SERVICE": name, "OUTSIDE": f"{name}.{upstream_dns.ZONE}"}  # Nothing cached.
        container = {
            "name": "main",
            "image": "localhost/holdfast-demo:1",
            "command": ["sh", "-c", _NEW_POD],
            "env": [{"name": key, "value": value} for key, value in variables.items()],
        }
        spec = {
            "nodeSelector": {"kubernetes.io/hostname": node},
            "restartPolicy": "Never",
            "containers": [container],
        }
        path, deadline = f"{_DEFAULT}/pods/{name}", time.monotonic() + POD_S
        with contextlib.ExitStack() as cleanup:
            self.request("POST", f"{_DEFAULT}/services", {"metadata": metadata, "spec": service})
            cleanup.callback(self.request, "DELETE", f"{_DEFAULT}/services/{name}")
            pod = self.request("POST", f"{_DEFAULT}/pods", {"metadata": metadata, "spec": spec})
            cleanup.callback(self.request, "DELETE", f"{path}?gracePeriodSeconds=0")
            while pod["status"]["phase"] in ("Pending", "Running") and time.monotonic() < deadline:
                time.sleep(0.3)
                pod = self.request("GET", path)
        status = pod["status"]
        states = [container["state"] for container in status.get("containerStatuses", ())]
        assert status["phase"] == "Succeeded", states or status


def _failures(checks: dict[str, Callable[[], object]]) -> list[str]:
    def attempt(name: str) -> str:
        try:
            checks[name]()
        except _FAILURES as error:
            return f"{name}: {error!s:.400}"
        return ""

    with ThreadPoolExecutor(16) as pool:
        return list(filter(None, pool.map(attempt, checks)))
