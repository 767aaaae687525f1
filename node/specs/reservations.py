"""Decide how much memory a node keeps from its pods, and how much they may use together.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

_MIB = 1 << 20
MINIMUM_BYTES = 256 * _MIB
"""The least that is reserved. Earlier releases reserved this on every machine."""
_NODE_BYTES = 384 * _MIB
"""For the operating system, the runtime, the agent and netproxy."""
_CONTROL_BYTES = 256 * _MIB
_GATEWAY_BYTES = 128 * _MIB
_STORAGE_SERVER_BYTES = 512 * _MIB


class MachineRoles(NamedTuple):
    """What Holdfast runs on a node's machine, apart from the node itself."""

    is_control: bool = False
    has_gateway: bool = False
    storage_servers: int = 0
    """The storage pool's disks and monitors."""


def reserved_bytes(roles: MachineRoles, capacity_bytes: int) -> int:
    """Return the default reservation, which leaves at least half of a small machine to pods."""
    needed = (
        _NODE_BYTES
        + roles.is_control * _CONTROL_BYTES
        + roles.has_gateway * _GATEWAY_BYTES
        + roles.storage_servers * _STORAGE_SERVER_BYTES
    )
    return max(MINIMUM_BYTES, min(needed, capacity_bytes // 2 // _MIB * _MIB))


def pods_share_bytes(allocatable: int, capacity: int, requested: int, promised: int) -> int:
    """Return the memory that all pods may use, so that a larger reservation evicts none of them.

    They keep what they have `requested`, because they may have been scheduled when more was
    allocatable. `promised` is the share under which running pods have started, or 0.
    """
    return max(allocatable, min(max(requested, promised), capacity - MINIMUM_BYTES))
