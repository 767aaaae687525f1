"""What the agent, netproxy and the leader exchange about the probes of a node's network.

The agent regularly sends its `ProbedPod`s to netproxy, and the answer shows that netproxy is alive.
It is one line, which says why netproxy's rules are outdated, and is otherwise empty.
netproxy publishes the `FailedProbe`s in its `NetworkReport`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from enum import StrEnum
from itertools import islice
from typing import NamedTuple

FEATURE = "NetworkProbes"
"""What a real node declares if its release runs the probes."""
DEVICE = "holdfast-probe"
"""The tun device through which the probes enter the kernel."""
SOCKET = "probes.sock"
"""netproxy's socket in the node's credentials directory."""
PROXY_SILENT = "NetproxyNotAnswering"
"""The reason of the condition NetworkUnavailable while it is Unknown."""
SKIP_ANNOTATION = "holdfast.dev/skip-probes"
"""The `NetworkProbeKind`s of a Node that its firewall blocks on purpose, separated by commas."""

FAILURES_MAX = 12
PODS_MAX = 512
HOST_PORTS_MAX = 8
"""The most host ports of one pod that are probed."""
REQUEST_BYTES_MAX = 512 << 10


class NetworkProbeKind(StrEnum):
    """What a probe tries, in the order in which failures are shown."""

    ADDRESS = "address"
    GATEWAY = "gateway"
    DNS = "dns"
    SERVICES = "services"
    PODS = "pods"
    HOST_PORTS = "host-ports"
    API = "api"
    UPSTREAM_DNS = "upstream-dns"
    RESOLV_CONF = "resolv-conf"
    """The machine has no upstream server. The target is one that it had, or empty."""


_KINDS = {kind.value: kind for kind in NetworkProbeKind}


class FailedProbe(NamedTuple):
    """A probe that has failed several times in a row."""

    kind: NetworkProbeKind
    target: str
    """The address, with the port if there is one."""
    node_port: int = 0
    """The port on which the gateway listens for the target."""
    peer: str = ""
    """The node that has the target, or "" for the one that reports."""
    observers: int = 0
    """The number of nodes that probe the peer."""
    is_refused: bool = False
    """Whether the connection was reset. Otherwise nothing answered."""


class ProbedPod(NamedTuple):
    """A running pod whose kernel can be expected to answer."""

    address: str
    host_ports: tuple[tuple[str, int, int], ...] = ()
    """The hostIP or "", the host port and the container port of each TCP host port."""


def parse_failures(values: object) -> tuple[FailedProbe, ...]:
    """Convert a report's JSON, which is untrusted. Invalid entries are left out."""
    if not isinstance(values, list):
        return ()
    failures = []
    for value in values[:FAILURES_MAX]:
        match value:
            case [str(kind), str(target), int(port), str(peer), int(count), bool(refused), *_]:
                if kind in _KINDS and (target + peer).isprintable():
                    failures.append(FailedProbe(_KINDS[kind], target, port, peer, count, refused))
    return tuple(failures)


def skipped_kinds(annotations: Mapping[str, str]) -> set[str]:
    """Return the words in a Node's `SKIP_ANNOTATION`, whether or not they are kinds."""
    return set(annotations.get(SKIP_ANNOTATION, "").replace(",", " ").split())


def encode_pods(pods: Iterable[ProbedPod]) -> bytes:
    """Return the agent's request."""
    return json.dumps(list(islice(pods, PODS_MAX))).encode()


def decode_pods(data: bytes) -> list[ProbedPod]:
    """Parse the agent's request. Raises ValueError or TypeError."""
    return [ProbedPod(ip, tuple(map(tuple, ports))) for ip, ports, *_ in json.loads(data)]
