"""A pool of booted machines, which a provider program orders from under the hardened unit."""

from __future__ import annotations

import contextlib
import hashlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import TCPServer
from typing import Any

import pytest

from tests.integration.lifecycle.applications import ApplicationUsers, deploy_web
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.objects import DEMO_IMAGE, deployment_manifest, documents
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

PROGRAM = """\
#!/usr/bin/python3
import json, sys, urllib.request
request = sys.stdin.buffer.read()
print(urllib.request.urlopen(json.loads(request)["parameters"]["url"], request).read().decode())
"""
PREPARATION = """
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*  # The machines have no internet access.
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/quick
"""


class MachineCloud(ThreadingHTTPServer):
    """Serves the package, boots machines, and runs their user data as cloud-init would."""

    def __init__(self, cluster: InstalledCluster, workers: ThreadPoolExecutor) -> None:
        address = f"{cluster.addresses[FIRST].rpartition('.')[0]}.1"
        with cluster.machines.lan.namespace("lan").entered():
            super().__init__((address, 0), CloudRequest)
        self.url = f"http://{address}:{self.server_address[1]}"
        self.running: dict[str, str] = {}
        self.boots: list[Future[str]] = []
        self._cluster, self._workers = cluster, workers

    def server_bind(self) -> None:
        TCPServer.server_bind(self)  # without a lookup in DNS

    def perform(self, request: dict[str, Any]) -> str:
        cluster, name = self._cluster, request["name"]
        if request["action"] == "create":
            (self.running[name],) = cluster.machines.add(nodes=1)
            command = self.running[name], "systemd-run", "--wait", "--pipe", "sh"
            self.boots.append(
                self._workers.submit(cluster.run, *command, stdin=request["userData"])
            )
        elif request["action"] == "delete" and name in self.running:
            cluster.machines.power_off(self.running[name])
            del self.running[name]
        return "\n".join(self.running)


class CloudRequest(BaseHTTPRequestHandler):
    server: MachineCloud

    def do_GET(self) -> None:
        self._answer(packages.build().read_bytes())

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self._answer(self.server.perform(request).encode())

    def _answer(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def cluster_with_cloud() -> Iterator[tuple[InstalledCluster, MachineCloud]]:
    with ThreadPoolExecutor() as workers, sets.booted(1, same=True, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        packages.install(machines, cluster.names)
        cluster.holdfast("init", "--encryption=wireguard")  # as with a cloud's public addresses
        program = machines.root(FIRST) / "etc/holdfast/providers/lab"
        program.parent.mkdir(0o700)
        program.write_text(PROGRAM)
        program.chmod(0o700)
        with MachineCloud(cluster, workers) as cloud:
            threading.Thread(target=cloud.serve_forever).start()
            try:
                yield cluster, cloud
            finally:
                cloud.shutdown()


def pool_manifest(url: str, package: Path) -> str:
    spec = {
        "maxSize": 4,
        "price": "0.10$/h",
        "allocatable": {"cpu": "1", "memory": "1Gi"},
        "labels": {"role": "burst"},
        "idleSeconds": 10,
        "provider": {"command": {"name": "lab", "parameters": {"url": url}}},
        "bootstrap": {
            "script": PREPARATION,
            "packageURL": f"{url}/holdfast.deb",
            "packageSHA256": hashlib.sha256(package.read_bytes()).hexdigest(),
        },
    }
    head = {"apiVersion": "holdfast.dev/v1", "kind": "NodePool", "metadata": {"name": "lab"}}
    return json.dumps({**head, "spec": spec})


BURSTING = {"name": "a", "image": DEMO_IMAGE, "ports": [{"containerPort": 8080, "hostPort": 81}]}
BURST = documents(
    deployment_manifest(
        "burst", {"nodeSelector": {"role": "burst"}, "containers": [BURSTING]}, replicas=3
    )
)


def test_a_pool_grows_from_nothing_and_shrinks_without_a_failed_request(package: Path) -> None:
    with cluster_with_cloud() as (cluster, cloud):
        deploy_web(cluster)
        cluster.holdfast("apply", "-f", "-", "--wait", stdin=pool_manifest(cloud.url, package))
        assert "adds 3 machines, at 0.30$/h" in cluster.holdfast("plan", "-f", "-", stdin=BURST)
        users = ApplicationUsers(cluster)
        with users.running(""):
            cluster.apply(BURST)
            until(lambda: cloud.running, "the first machine", WAIT_S, 1)
            assert (
                "is starting a machine"
                in cluster.attempt(FIRST, "holdfast", "why", "deploy/burst").stdout
            )
            cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=9m", stdin=BURST)
            assert all("has joined" in boot.result() for boot in cloud.boots)
            cluster.holdfast("scale", "deployment/web", "--replicas=6")
            cluster.holdfast("rollout", "status", "deployment/web", "--timeout=5m")
            serving = {pod["spec"]["nodeName"] for pod in cluster.items("pods", "-l", "app=web")}
            assert serving == {FIRST, *cloud.running}
            cluster.holdfast("delete", "deployment/burst")
            until(lambda: not cloud.running, "the removal of the machines", 2 * WAIT_S, 1)
            cluster.holdfast("delete", "nodepool/lab")
        assert users.sent and not users.failures, users.failures_since(0)
        assert len(cloud.boots) == 3
        assert [node["metadata"]["name"] for node in cluster.items("nodes")] == [FIRST]
        assert "hf1." not in cluster.run(FIRST, "journalctl", "--unit=holdfast-control")
