"""Decides whether the cluster can spare a machine, for reboots and upgrades alike.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.machines.machines import CONTROL, is_disrupted, is_ready
from holdfast.api.objects import readiness

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.machines.v1.machines_pb2 import Machine


class BlockerReason(StrEnum):
    """Why a machine may not be disrupted, in the order of the checks."""

    OTHER_DISRUPTION = "OtherDisruption"
    MACHINE_DOWN = "MachineDown"
    QUORUM = "Quorum"
    """There are two control nodes. Waiting does not help, so a user may accept the outage."""
    STORAGE_POOL = "StoragePool"


class DisruptionBlocker(NamedTuple):
    """What keeps a machine from being disrupted."""

    reason: str
    message: str


def disruption_blocker(
    name: str, machines: Sequence[Machine], nodes: Iterable[Node], *, replicated: bool
) -> DisruptionBlocker | None:
    """Return why the machine `name` may not be disrupted now, or None if it may.

    All other machines must be ready, except for nodes that an administrator has cordoned. The
    machine itself need not be. `replicated` is false with etcd, where control nodes need no quorum.
    The only control node may be disrupted, because there is no other way to maintain it.
    """
    for machine in machines:
        if machine.metadata.name != name and is_disrupted(machine):
            message = f"machine {machine.metadata.name} is being rebooted or upgraded"
            return DisruptionBlocker(BlockerReason.OTHER_DISRUPTION, message)
    controls = {each.metadata.name: each for each in machines if CONTROL in each.status.roles}
    down = {other for other, machine in controls.items() if not is_ready(machine)}
    down.update(
        node.metadata.name
        for node in nodes
        if not (node.spec.unschedulable or readiness.node_ready(node))
    )
    if others := down - {name}:
        return DisruptionBlocker(BlockerReason.MACHINE_DOWN, f"machine {min(others)} is not ready")
    if replicated and name in controls and len(controls) == 2:
        message = "a cluster of two control nodes has no quorum without one of them"
        return DisruptionBlocker(BlockerReason.QUORUM, message)
    return None
