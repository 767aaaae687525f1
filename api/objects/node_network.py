"""The annotations with which the leader and the nodes' proxies agree on encryption.

The leader writes `STAGE`, `KEY_ROTATION` and `NAT_ADDRESS`, and a node's netproxy writes `REPORT`.
They are on the Node, so a proxy never knows a peer without knowing whether to encrypt for it, and
a node's keys are deleted with it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from holdfast.api.objects.network_probes import FailedProbe, parse_failures
from holdfast.system.network import ip_families

WIREGUARD_PORT = 51871
"""The UDP port of WireGuard. The usual 51820 is left to a VPN on the same machine."""
WIREGUARD_DEVICE_PREFIX = "holdfast-wg"
MEASUREMENT_SOCKET = "network.sock"
"""netproxy's socket in the node's credentials directory, which measures the paths on request."""
NODE_FEATURE = "NetworkPaths"
"""What a real node declares if its release can encrypt and measure its paths."""

STAGE = "holdfast.dev/encryption-stage"
KEY_ROTATION = "holdfast.dev/key-rotation"
"""Any text. A node replaces its key whenever the text changes."""
NETPROXY_DOWN = "NetproxyDown"
"""The reason of the condition NetworkUnavailable while the node's netproxy does not run."""
DIVERGED = "StateDiverged"
"""The Node's condition while what it runs or forwards differs from the cluster's record."""
CLONES = "holdfast.dev/clones"
"""The annotation with the addresses of other machines that claim to be the node, with commas."""
NAT_ADDRESS = "holdfast.dev/nat-address"
"""The address that the node's connections come from, if the node does not have it itself."""
REPORT = "holdfast.dev/network-report"
ANNOTATIONS = (STAGE, KEY_ROTATION, NAT_ADDRESS, REPORT)

REPORT_BYTES_MAX = 4096
UNREACHABLE_MAX = 5
OTHER_ADDRESSES_MAX = 16
BUSY_PORTS_MAX = 32
_KEY_BYTES = 32
_PORT_MAX = 65535


class EncryptionStage(IntEnum):
    """A step between plain and encrypted pod traffic. Two nodes use the higher of their stages.

    Nodes at neighbouring stages understand each other, so a cluster that takes one step at a time
    loses no connection.
    """

    OFF = 0
    PREPARING = 1  # WireGuard is set up and probed, but pod traffic is sent in the clear.
    SENDING = 2  # Pod traffic is sent only through WireGuard, but is also accepted in the clear.
    ENFORCED = 3

    @property
    def text(self) -> str:
        """The stage as annotations spell it."""
        return self.name.title()

    @classmethod
    def parse(cls, text: str) -> EncryptionStage:
        """Return the stage for a text. An empty one means Off, and an unknown one Enforced."""
        return cls.__members__.get(text.upper() or "OFF", cls.ENFORCED)


class BrokenPath(NamedTuple):
    """A Ready peer that a node's pod traffic does not reach."""

    peer: str
    port: int | None = None
    """The UDP port that is blocked, 0 for packets with pod addresses, or None for another cause."""
    inbound: bool = False
    """Whether nothing arrives from the peer. Otherwise only the node's own packets are lost."""


@dataclass(frozen=True, slots=True)
class NetworkReport:
    """What a node's netproxy publishes. A node with nothing to report has no annotation."""

    stage: EncryptionStage = EncryptionStage.OFF
    """The value of `STAGE` that is in force on the node."""
    generation: int = 0
    """The number of times that the node has replaced its key."""
    public_key: str = ""
    next_key: str = ""
    """The public key that the node will use as soon as its peers know it."""
    rotation: str = ""
    """The value of `KEY_ROTATION` at which `public_key` was created."""
    endpoint: str = ""
    """The address and port at which peers see the node's WireGuard, if it is behind NAT."""
    unreachable: tuple[str, ...] = ()
    """The first few Ready peers that hold up the stage Preparing, or the switch to `next_key`."""
    pool_problem: str = ""
    """Why the load balancer addresses that the node holds are unreachable from its network."""
    broken: tuple[BrokenPath, ...] = ()
    """The first few broken paths, at any stage."""
    failed: tuple[FailedProbe, ...] = ()
    """What pods or clients cannot reach on this node, or on the nodes that it observes."""
    probe_obstacle: str = ""
    """Why the node cannot probe itself."""
    other_addresses: tuple[str, ...] = ()
    """The addresses besides those of the Node from which it may connect to other nodes."""
    busy_ports: tuple[str, ...] = ()
    """The first few ports of `machine_ports` that a program of the machine has, as "53/udp"."""

    def encode(self) -> str:
        """Return the annotation's value, or "" if there is nothing to report."""
        values = {key: getattr(self, name) for key, name in _FIELDS.items() if getattr(self, name)}
        if self.stage:
            values["stage"] = self.stage.text
        return json.dumps(values, separators=(",", ":")) if values else ""

    @classmethod
    def decode(cls, text: str) -> NetworkReport:
        """Parse an annotation, which is untrusted. Invalid values are left out."""
        try:
            values = json.loads(text) if 0 < len(text) <= REPORT_BYTES_MAX else None
        except (ValueError, RecursionError):
            values = None
        if not isinstance(values, dict):
            return cls()
        texts = {key: value for key, value in values.items() if _is_text(value)}
        generation, names = values.get("generation"), values.get("unreachable")
        busy = values.get("busyPorts")
        return cls(
            EncryptionStage.parse(texts.get("stage", "")),
            generation if isinstance(generation, int) and 0 < generation < 1 << 31 else 0,
            _canonical_key(texts.get("publicKey", "")),
            _canonical_key(texts.get("nextKey", "")),
            texts.get("rotation", ""),
            canonical_endpoint(texts.get("endpoint", "")),
            tuple(filter(_is_text, names[:UNREACHABLE_MAX])) if isinstance(names, list) else (),
            texts.get("poolProblem", ""),
            _broken_paths(values.get("broken")),
            parse_failures(values.get("failed")),
            texts.get("probeObstacle", ""),
            _addresses(values.get("otherAddresses")),
            tuple(filter(_is_text, busy[:BUSY_PORTS_MAX])) if isinstance(busy, list) else (),
        )


_FIELDS = {
    "stage": "stage",
    "generation": "generation",
    "publicKey": "public_key",
    "nextKey": "next_key",
    "rotation": "rotation",
    "endpoint": "endpoint",
    "unreachable": "unreachable",
    "poolProblem": "pool_problem",
    "broken": "broken",
    "failed": "failed",
    "probeObstacle": "probe_obstacle",
    "otherAddresses": "other_addresses",
    "busyPorts": "busy_ports",
}


def stage_of(annotations: Mapping[str, str]) -> EncryptionStage:
    """Return the stage that the leader has given a node."""
    return EncryptionStage.parse(annotations.get(STAGE, ""))


def report_of(annotations: Mapping[str, str]) -> NetworkReport:
    """Return what a node has published."""
    return NetworkReport.decode(annotations.get(REPORT, ""))


def canonical_endpoint(text: str) -> str:
    """Return an address with a port in canonical form, or "" if the text is not one."""
    address, port = (
        ip_families.canonical_address(ip_families.host_of(text)),
        text.rpartition(":")[2],
    )
    is_valid = address and port.isascii() and port.isdigit() and 0 < int(port) <= _PORT_MAX
    return ip_families.host_port(address, int(port)) if is_valid else ""


def _broken_paths(values: object) -> tuple[BrokenPath, ...]:
    if not isinstance(values, list):
        return ()
    paths = []
    for value in values[:UNREACHABLE_MAX]:
        match value:
            case [str(peer), int() | None as port, bool(inbound)]:
                if _is_text(peer) and 0 <= (port or 0) <= _PORT_MAX:
                    paths.append(BrokenPath(peer, port, inbound))
    return tuple(paths)


def _addresses(values: object) -> tuple[str, ...]:
    texts = filter(_is_text, values[:OTHER_ADDRESSES_MAX]) if isinstance(values, list) else ()
    return tuple(filter(None, map(ip_families.canonical_address, texts)))


def _is_text(value: object) -> bool:
    return isinstance(value, str) and value.isprintable()


def _canonical_key(text: str) -> str:
    try:
        key = base64.b64decode(text, validate=True)
    except ValueError:
        return ""
    return base64.b64encode(key).decode() if len(key) == _KEY_BYTES and any(key) else ""
