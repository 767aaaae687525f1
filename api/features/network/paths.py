"""Combines what the two ends of a path know into one sentence, for `check network` and `why`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.objects.node_network import BrokenPath

SERVICE = "holdfast.api.rpc.v1.Network"


class MeasurementObstacle(StrEnum):
    """The values of `PathEnd.obstacle`."""

    DOWN = "Down"
    NO_PROXY = "NoProxy"
    PROXY_STOPPED = "ProxyStopped"
    FAILED = "Failed"


class PathBlockage(NamedTuple):
    """Which packets are lost between two nodes, and what to do about it."""

    cause: str
    fix: str


def find_blockage(
    ends: Mapping[str, BrokenPath], behind_nat: Container[str]
) -> PathBlockage | None:
    """Name the port and direction from the reports of one or both ends, by node, if they do."""
    known = {node: path for node, path in ends.items() if path.port is not None}
    if not known:
        return None
    # The ends differ while one is changing from direct routing to a tunnel.
    port = max(path.port or 0 for path in known.values())
    known = {node: path for node, path in known.items() if path.port == port}
    lost = {
        (path.peer, node) if path.inbound else (node, path.peer) for node, path in known.items()
    }
    source, target = min(lost)
    is_silent = all(path.inbound for path in known.values())
    if is_silent and (source in behind_nat) != (target in behind_nat):
        # Nothing can enter a NAT before a packet from inside has arrived at the other node.
        source, target = (source, target) if source in behind_nat else (target, source)
    elif len(lost) > 1:
        return _blockage(port, f"in both directions between {source} and {target}")
    elif is_silent:
        return _blockage(port, f"from {source} to {target}", ", and perhaps in the other direction")
    return _blockage(port, f"from {source} to {target}")


def _blockage(port: int, direction: str, doubt: str = "") -> PathBlockage:
    subject = f"UDP port {port}" if port else "traffic with pod addresses"
    return PathBlockage(
        f"{subject} is blocked {direction}{doubt}",
        f"allow {subject} {direction} in the firewalls of the machines and of the provider",
    )
