"""The names in a Machine, and the questions that its readers ask.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Final

from holdfast.api.objects import conditions, labels

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.machines.v1.machines_pb2 import Machine

RESOURCE: Final = "machines.holdfast.dev"
WINDOWS: Final = "maintenancewindows.holdfast.dev"

CONTROL, NODE = "Control", "Node"
"""The roles."""
REBOOT = "Reboot"
"""The action that reboots a machine."""
CORDONED_FOR = "holdfast.dev/cordoned-for"
"""The annotation of a Node that a reboot has cordoned, and will uncordon."""
CONTROL_SILENT = "ControlNotReporting"
"""The reason of the condition Ready while the control node does not report."""
NOT_MANAGED = "it was not installed with `holdfast init`, `holdfast join` or Ansible"
OVERDUE_S = 900.0
"""How long a request, or one phase of a reboot, may last before it is a problem."""


class MachineCondition(StrEnum):
    """The types of a Machine's conditions."""

    READY = "Ready"
    """All of its programs report, its control node votes, and its Node is ready."""
    REBOOT_REQUIRED = "RebootRequired"
    CLOCK_SKEWED = "ClockSkewed"
    DISK_FILLING = "DiskFilling"
    FILES_LOST = "FilesLost"
    """Its programs run, but would not start again."""
    FILES_UNUSABLE = "FilesUnusable"
    """A file system is missing or read-only, or Holdfast's files have a wrong owner or mode."""
    VOLUME_OWNERS_CHANGED = "VolumeOwnersChanged"
    HAPROXY_STALE = "HAProxyStale"


class MachineRequestPhase(StrEnum):
    """The states of a request that a machine has started."""

    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"


class UpgradeTask(StrEnum):
    """The actions that an upgrade requests of a Machine."""

    STAGE = "StageRelease"
    BACK_UP = "SaveBackup"
    SWITCH = "SwitchRelease"


class RebootPhase(StrEnum):
    """The states of a reboot, in order."""

    PENDING = "Pending"
    DRAINING = "Draining"
    """The pods that can run elsewhere are being evicted."""
    STOPPING = "Stopping"
    """Outside traffic leaves the machine, and then the pods that cannot move are stopped."""
    REBOOTING = "Rebooting"
    RECOVERING = "Recovering"
    """The machine is back, and its workloads are starting."""
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    CANCELLED = "Cancelled"


CORDONED_PHASES = (RebootPhase.DRAINING, RebootPhase.STOPPING, RebootPhase.REBOOTING)
FINAL_PHASES = (RebootPhase.SUCCEEDED, RebootPhase.FAILED, RebootPhase.CANCELLED)


def is_ready(machine: Machine) -> bool:
    """Return whether a machine has the condition Ready."""
    return conditions.is_true(machine.status.conditions, MachineCondition.READY)


def needs_reboot(machine: Machine) -> bool:
    """Return whether a machine's operating system asks for a reboot."""
    return conditions.is_true(machine.status.conditions, MachineCondition.REBOOT_REQUIRED)


def has_open_request(machine: Machine) -> bool:
    """Return whether a machine has a request that it has not finished."""
    wanted, result = machine.spec.request.id, machine.status.result
    return bool(wanted) and (result.id != wanted or result.phase == MachineRequestPhase.RUNNING)


def has_open_reboot(machine: Machine) -> bool:
    """Return whether a reboot has been asked for, and has not ended."""
    wanted, reboot = machine.spec.reboot.id, machine.status.reboot
    return bool(wanted) and (reboot.id != wanted or reboot.phase not in FINAL_PHASES)


def is_rebooting(machine: Machine) -> bool:
    """Return whether a reboot is between the start of its drain and the end of its recovery."""
    return machine.status.reboot.phase in (*CORDONED_PHASES, RebootPhase.RECOVERING)


def involves_reboot(machine: Machine) -> bool:
    """Return whether a reboot is asked for or unfinished, or is needed and possible."""
    is_unfinished = machine.status.reboot.phase not in ("", *FINAL_PHASES)
    is_needed = machine.status.managed and needs_reboot(machine)
    return is_unfinished or is_needed or has_open_reboot(machine)


def reboot_order(machine: Machine, leader: str) -> tuple[bool, bool]:
    """Sort nodes first, so that a bad update costs no control node, and the leader last."""
    return CONTROL in machine.status.roles, machine.metadata.name == leader


def is_marked(node: Node) -> bool:
    """Return whether a reboot has cordoned a node, or taken it out of load balancers."""
    metadata = node.metadata
    return CORDONED_FOR in metadata.annotations or labels.is_leaving_for_reboot(metadata.labels)


def is_disrupted(machine: Machine) -> bool:
    """Return whether a machine is rebooting, or has an open request that interrupts it."""
    return is_rebooting(machine) or (machine.spec.request.disruptive and has_open_request(machine))


def in_maintenance(machine: Machine, now: float) -> bool:
    """Return whether a machine is disrupted on purpose, and is not overdue."""
    if is_rebooting(machine):
        return now < machine.status.reboot.lastTransitionTime.seconds + OVERDUE_S
    return is_disrupted(machine) and now < machine.spec.request.creationTime.seconds + OVERDUE_S
