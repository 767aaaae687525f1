"""Steady traffic between machines: marked requests, and PostgreSQL connections under writes."""

from __future__ import annotations

import contextlib
import operator
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

from tests.integration.networks import endpoint
from tests.integration.networks.workloads import (
    NODE_PORT_BASE,
    pod,
    pod_ip,
    pod_log,
    service,
)
from tests.integration.upgrades import database
from tests.integration.upgrades.database import cluster_ip
from tests.machines.light import public_images
from tests.machines.light.programs import Program
from tests.machines.networks.captures import PacketCapture, capturing
from tests.machines.networks.clusters import TIMEOUT, NetworkCluster
from tests.support.cluster import Cluster
from tests.support.waiting import eventually

MARKED_FLOW = rf"{endpoint.MARKER}:([\w-]+)".encode()
"""Matches a marker. Its group is the name of the flow."""
REPEATS = 5
"""How often each flow must have an outcome. One alone could be from before the wait."""
_DATABASE = """
gosu postgres initdb --no-sync --auth=trust /tmp/data
echo 'host all all all trust' >>/tmp/data/pg_hba.conf
exec gosu postgres postgres -D /tmp/data -k /tmp -h '*'
"""
# The table is temporary, so no write succeeds after the first connection is lost.
_WRITER = """
until pg_isready -d "$1"; do sleep 1; done
{
    echo 'create temporary table rows (data text);'
    while sleep 0.2; do
        echo "insert into rows values ('$2:$0 `seq 3000`') returning 'answered $0';"
    done
} | psql -qAt -v ON_ERROR_STOP=1 "$1"
"""


class TrafficFlows:
    """Named flows, whose senders log "answered NAME" or "failed NAME" for each attempt."""

    def __init__(self, names: Iterable[str], read_logs: Callable[[], str]) -> None:
        self.names = set(names)
        self._read_logs = read_logs

    def wait(self, outcome: str = "answered", prefix: str = "") -> None:
        """Wait until each flow whose name has the prefix has had the outcome again."""
        lowest = self.count(outcome)
        names = sorted(name for name in self.names if name.startswith(prefix))
        assert names

        def missing() -> list[str]:
            nonlocal lowest
            counts = self.count(outcome)
            lowest &= counts  # A restarted container begins a new log.
            return [name for name in names if counts[name] - lowest[name] < REPEATS]

        eventually(missing, operator.not_, f"these flows have {outcome}")

    def count(self, outcome: str) -> Counter[str]:
        """Return how often each flow has had an outcome."""
        return Counter(re.findall(rf"\b{outcome} (\S+)\n", self._read_logs()))


def over_tcp_and_udp(targets: Mapping[str, str]) -> dict[str, str]:
    """Return two flows for each named HOST:PORT."""
    return {f"{name}-{kind}": target for name, target in targets.items() for kind in ("tcp", "udp")}


def start_sender(cluster: Cluster, node: str, flows: Mapping[str, str]) -> None:
    """Start the pod sender-NODE, which sends marked requests."""
    arguments = map("=".join, flows.items())
    cluster.apply(pod(f"sender-{node}", node, "python3", "/endpoint.py", "send", *arguments))


@contextlib.contextmanager
def marked_flows(cluster: NetworkCluster) -> Iterator[TrafficFlows]:
    """Send marked requests by every way that crosses machines. A name begins with the sender.

    No flow depends on the address of a pod on node-3, so that node can restart.
    """
    server, node_port = cluster.server, NODE_PORT_BASE + 2
    by_node = {
        "node-2": over_tcp_and_udp({"node-2-service": f"{cluster_ip(cluster, 'web-3')}:80"}),
        "node-3": over_tcp_and_udp(
            {
                "node-3-pod": f"{pod_ip(cluster, 'web-2')}:{endpoint.PORT}",
                "node-3-service": f"{cluster_ip(cluster, 'web-1')}:80",
                "node-3-node-port": f"{server.address}:{node_port}",
            }
        ),
    }
    for node, targets in by_node.items():
        start_sender(cluster, node, targets)
    outside = over_tcp_and_udp({"visitor-node-port": f"{server.public_address}:{node_port}"})
    outside["visitor-gateway"] = f"{server.public_address}:80"
    log, senders = cluster.logs / "visitor.log", [f"sender-{node}" for node in by_node]
    argv = (sys.executable, endpoint.__file__, "send", *map("=".join, outside.items()))
    visitor = Program(cluster.network.visitor, argv, log)
    visitor.start()
    try:
        yield TrafficFlows(
            set(outside).union(*by_node.values()),
            lambda: log.read_text() + "".join(pod_log(cluster, name) for name in senders),
        )
    finally:
        visitor.kill()
        cluster.holdfast("delete", "pods", *senders, "--ignore-not-found", "--wait=false")


def marker_capture(cluster: NetworkCluster) -> contextlib.AbstractContextManager[PacketCapture]:
    """Search all that the machines send and receive for markers, except the visitor's first hop."""
    interfaces = [(machine.namespace, "eth0") for machine in cluster.network.machines]
    first_hop = (cluster.network.visitor_address, cluster.server.address)
    return capturing(interfaces, MARKED_FLOW, first_hop)


@contextlib.contextmanager
def staying_encrypted(cluster: NetworkCluster, flows: TrafficFlows) -> Iterator[None]:
    """Assert that all flows work before and after the block, and that no marker is ever visible."""
    with marker_capture(cluster) as capture:
        flows.wait()
        yield
        flows.wait()
    assert not capture.matches, f"these flows were sent in the clear: {capture.matches}"


def start_database(cluster: NetworkCluster) -> None:
    """Start PostgreSQL on node-2."""
    archive = str(public_images.archive(database.IMAGE))
    cluster.holdfast("image", "import", "--node=node-2", "--node=node-3", archive)
    server = pod("db", "node-2", "sh", "-ec", _DATABASE, image=database.IMAGE)
    cluster.apply(server, service("db", 5432, 5432, NODE_PORT_BASE))
    cluster.holdfast("wait", "--for=condition=Ready", "pod/db", TIMEOUT)


def start_writers(cluster: NetworkCluster, prefix: str) -> TrafficFlows:
    """Start pods on node-3 that each write marked rows over one connection, and wait for them."""
    targets = {
        f"{prefix}-pod": pod_ip(cluster, "db"),
        f"{prefix}-service": "db",
        f"{prefix}-node-port": f"{cluster.server.address}:{NODE_PORT_BASE}",
    }
    for name, target in targets.items():
        command = ("sh", "-c", _WRITER, name, f"postgresql://postgres@{target}", endpoint.MARKER)
        cluster.apply(pod(name, "node-3", *command, image=database.IMAGE, restartPolicy="Never"))
    writers = TrafficFlows(targets, lambda: "".join(pod_log(cluster, name) for name in targets))
    writers.wait()
    return writers
