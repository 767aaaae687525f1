"""The pods that the tests run on every network: a web server on each node, behind a Service."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from holdfast.runtime.images.archive import LayerEntry
from tests.integration.networks import endpoint
from tests.machines.light import public_images
from tests.machines.networks.clusters import TIMEOUT, NetworkCluster, cluster_on
from tests.machines.networks.topologies import TOPOLOGIES
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.ingress_world import Tree, backend, ingress, key_pair, path, secret
from tests.support.waiting import eventually

IMAGE = "localhost/network-endpoint:1"
SECURE_HOST = "shop.test"
POLL_S = 0.5
NODE_PORT_BASE = 30000
"""The Service web-N has this node port plus N."""
_SERVER = f"""
mkdir /www; hostname >/www/index.html; echo started
httpd -p 0.0.0.0:{endpoint.PORT} -h /www
exec python3 /endpoint.py serve
"""


@contextlib.contextmanager
def serving_cluster(topology: str, logs: Path) -> Iterator[NetworkCluster]:
    """Yield a cluster with the servers web-1 to web-3, whose gateway leads to web-2."""
    with TOPOLOGIES[topology]() as network, cluster_on(network, logs) as cluster:
        start_servers(cluster, (1, 2, 3))
        rule, tls = path("/", "Prefix", backend("web-2")), [{"secretName": "tls"}]
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"}
        cluster.apply(
            {"apiVersion": "v1", "kind": "Secret"} | secret("tls", key_pair(SECURE_HOST)),
            kind | ingress("secure", rule, host=SECURE_HOST, tls=tls),
            kind | ingress("plain", rule, host=endpoint.PLAIN_HOST),
        )
        cluster.start_gateway()
        yield cluster


def start_servers(cluster: Cluster, numbers: Iterable[int]) -> None:
    """Start the pod and the Service web-N on each node-N. They answer with the pod's name."""
    script = LayerEntry("endpoint.py", Path(endpoint.__file__).read_bytes())
    recipe = public_images.Recipe(packages=("python3-minimal",), files=(script,))
    cluster.holdfast("image", "import", str(public_images.build_archive(IMAGE, recipe)))
    trees = []
    for number in numbers:
        name = f"web-{number}"
        trees.append(pod(name, f"node-{number}", "sh", "-ec", _SERVER))
        trees.append(service(name, 80, endpoint.PORT, NODE_PORT_BASE + number))
    cluster.apply(*trees)
    cluster.holdfast("wait", "--for=condition=Ready", "pods", "--all", TIMEOUT)


def pod(name: str, node: str, *command: str, image: str = IMAGE, **spec: Any) -> Tree:
    """Return a pod whose label `app` is its name."""
    spec["containers"] = [{"name": "main", "image": image, "command": command}]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": node, "terminationGracePeriodSeconds": 0, **spec},
    }


def service(name: str, port: int, target_port: int, node_port: int) -> Tree:
    """Return a Service for TCP and UDP that selects the pod of its name."""
    numbers = {"port": port, "targetPort": target_port, "nodePort": node_port}
    ports = [{"name": each.lower(), "protocol": each, **numbers} for each in ("TCP", "UDP")]
    spec = {"type": "NodePort", "selector": {"app": name}, "ports": ports}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def pod_ip(cluster: Cluster, name: str) -> str:
    """Return a pod's address."""
    return cluster.holdfast("get", "pod", name, "-o", "jsonpath={.status.podIP}")


def pod_log(cluster: Cluster, name: str) -> str:
    """Return the log of a pod's latest container, or "". This needs no control node."""
    logs = cluster.data_dir.glob(f"nodes/*/logs/default_{name}_*/main/*.log")
    return "".join(log.read_text() for log in sorted(logs, key=lambda f: f.stat().st_mtime)[-1:])


def wait_for_answers(cluster: Cluster, client: str, expected: dict[str, str]) -> None:
    """Wait until a pod gets the expected answer from each HOST[:PORT]. A failure is "failed"."""
    script = "for target; do timeout 3 wget -qO- http://$target/ || echo failed; done"
    argv = (HOLDFAST, "exec", client, "--", "sh", "-c", script, "sh", *expected)
    eventually(
        lambda: cluster.attempt(*argv),
        lambda result: result.stdout.split() == list(expected.values()),
        f"{client} gets {expected}",
    )


def wait_for_output(cluster: Cluster, command: str, text: str) -> None:
    """Wait until a `holdfast` command prints a text, with any exit code."""
    eventually(
        lambda: cluster.attempt(HOLDFAST, *command.split()),
        lambda result: text in result.stdout,
        f"`{command}` prints {text!r}",
    )
