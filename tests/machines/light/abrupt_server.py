"""A keep-alive web server that exits immediately on SIGTERM, for tests of endpoint draining.

It is written in Python, with the host's interpreter and libraries mounted into its pods, because
the built-in images have no server that supports keep-alive.
"""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path

from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.machines.light.services import wait_for_backends
from tests.machines.light.traffic import TrafficOutcomes, requests
from tests.machines.namespaces import Namespace
from tests.support.cluster import Cluster
from tests.support.objects import deployment_manifest, service_manifest

NAME = "abrupt-server"
APP = f"deployment/{NAME}"
NODES = ("node-1", "node-2")
_SERVER = """
import asyncio, os, signal

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
BODY = os.environ["HOSTNAME"].encode()
HEAD = b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % len(BODY)

class Web(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, request):
        self.transport.write(HEAD + BODY)
        if b"Connection: close" in request:
            self.transport.close()

async def main():
    server = await asyncio.get_running_loop().create_server(Web, "0.0.0.0", 8080, backlog=1024)
    await server.serve_forever()

asyncio.run(main())
"""


def manifest(replicas: int) -> str:
    """Return the server's Deployment and Service."""
    needed = sorted({"/usr", "/lib", "/lib64", str(Path(sys.base_prefix))})
    volume_names = {
        path: f"part-{number}" for number, path in enumerate(needed) if Path(path).exists()
    }
    container = {
        "name": "web",
        "image": "localhost/holdfast-demo:1",
        "command": [str(Path(sys.executable).resolve()), "-S", "-E", "-c", _SERVER],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
        "volumeMounts": [
            {"name": name, "mountPath": path, "readOnly": True}
            for path, name in volume_names.items()
        ],
    }
    volumes = [{"name": name, "hostPath": {"path": path}} for path, name in volume_names.items()]
    pod = {"containers": [container], "volumes": volumes}
    deployment, service = deployment_manifest(NAME, pod, replicas=replicas), service_manifest(NAME)
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": [deployment, service]})


@contextlib.contextmanager
def deploy_under_traffic(
    cluster: Cluster, replicas: int, requests_per_s: float
) -> Iterator[TrafficOutcomes]:
    """Deploy the server on two nodes, and send requests from both nodes and their host.

    Yield the outcomes of the requests, which continue until the block exits. `cluster` is the
    test's local cluster, and `requests_per_s` is the total number of requests per second.
    """
    cluster.holdfast("up", "--detach", "--nodes", str(len(NODES)))
    cluster.apply(manifest(replicas))
    settle(cluster)
    address = cluster.holdfast("get", "service", NAME, "-o", "jsonpath={.spec.clusterIP}")
    settings = LocalClusterSettings(cluster.data_dir)
    namespaces = [cluster.home]
    for node in NODES:
        owner = network.namespace_name(settings, node).removesuffix(f"-{node}")
        namespaces.append(Namespace(owner, node))
    wait_for_backends(cluster, NAME, namespaces)
    with requests(namespaces, address, requests_per_s) as outcomes:
        yield outcomes


def settle(cluster: Cluster) -> None:
    """Wait until the rollout is complete."""
    cluster.holdfast("rollout", "status", APP, "--timeout=60s")


def rolling_restart(cluster: Cluster) -> None:
    """Replace every pod with a rolling restart."""
    cluster.holdfast("rollout", "restart", APP)
    settle(cluster)


def drain(cluster: Cluster) -> None:
    """Drain the second node, then uncordon it."""
    cluster.holdfast("drain", NODES[1], "--timeout=60s")
    settle(cluster)
    cluster.holdfast("uncordon", NODES[1])


def scale(cluster: Cluster, replicas: int) -> None:
    """Scale the Deployment and wait for it."""
    cluster.holdfast("scale", APP, f"--replicas={replicas}")
    settle(cluster)
