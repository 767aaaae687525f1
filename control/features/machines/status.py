"""Derives a Machine's status from the reports of its programs.

A control node speaks for its machine. A node of the same name adds to that only if it reports the
same machine ID, and can neither ask for a reboot nor supply the result of a request (I9).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from holdfast.api.advice import clocks
from holdfast.api.features.machines.machines import CONTROL, CONTROL_SILENT, NODE, MachineCondition
from holdfast.api.kinds import cells
from holdfast.api.machines.v1.machines_pb2 import MachineStatus
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import condition, is_true, set_condition, set_count
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport
from holdfast.system.text.phrases import join_first, truncate

_PROGRAMS = {CONTROL: "control node", NODE: "node agent"}
_RELEASE_FIELDS = {CONTROL: "controlRelease", NODE: "nodeRelease"}
_LEADERS_FIELDS = (
    "roles",
    "clockOffsetSeconds",
    "conditions",
    "reboot",
    "outdatedPrograms",
    *_RELEASE_FIELDS.values(),
)
"""The fields that a report cannot set directly."""


@dataclass(frozen=True, slots=True)
class MachineEvidence:
    """What the leader knows about one name."""

    serving: Mapping[str, bool]
    """For each role that exists under the name, whether the member votes or the Node is ready."""
    reports: Mapping[str, MachineReport]
    """The recent reports, by role."""
    is_complete: bool
    """Whether the leader has led for so long that a missing report means a silent program."""
    clock_offset_s: float | None = None
    """How far the machine's clock is ahead of the cluster's time, if that is known."""


def derive_status(old: MachineStatus, evidence: MachineEvidence, now: float) -> MachineStatus:
    """Return the status. What a silent program has last reported stays."""
    roles = sorted(evidence.serving)
    speaker = evidence.reports.get(roles[0])
    status = _with_host(old, speaker.host) if speaker else copy_of(old)
    if roles == [CONTROL, NODE]:
        agent = evidence.reports.get(NODE)
        if agent and status.machineID and agent.host.machineID != status.machineID:
            roles.remove(NODE)
        elif boot_id := (agent.host if agent else old).bootID:
            # In a system container, the control node's private /proc shows the host's boot ID.
            status.bootID = boot_id
    status.roles[:] = roles
    reports = {role: evidence.reports[role] for role in roles if role in evidence.reports}
    for role, field in _RELEASE_FIELDS.items():
        if role in reports:
            setattr(status, field, reports[role].release)
        elif role not in roles:
            status.ClearField(field)  # type: ignore[arg-type]
    _set_readiness(status, evidence, now)
    if speaker:
        _set_problem(status, MachineCondition.REBOOT_REQUIRED, speaker.reboot_required, now)
    filling = " and ".join(path for each in reports.values() for path in each.filling_directories)
    if filling or len(reports) == len(roles):
        message = filling and f"the disk of {filling} is full, or will be within a day"
        _set_problem(status, MachineCondition.DISK_FILLING, message, now)
    _set_file_problems(status, reports.values(), now, is_complete=len(reports) == len(roles))
    if len(reports) == len(roles):
        outdated = {text for each in reports.values() for text in each.host.outdatedPrograms}
        status.outdatedPrograms[:] = sorted(outdated)
        stale = truncate(reports[NODE].stale_haproxy, 256) if NODE in reports else ""
        _set_problem(status, MachineCondition.HAPROXY_STALE, stale, now)
    if evidence.clock_offset_s is not None:
        _set_clock(status, evidence.clock_offset_s, now)
    return status


def _set_file_problems(
    status: MachineStatus, reports: Collection[MachineReport], now: float, *, is_complete: bool
) -> None:
    """Set the conditions about files. Only the reports of all programs can end one."""
    for kind, start, lists in (
        (MachineCondition.FILES_LOST, "it has lost ", [each.lost_files for each in reports]),
        (MachineCondition.FILES_UNUSABLE, "", [each.file_faults for each in reports]),
        (
            MachineCondition.VOLUME_OWNERS_CHANGED,
            "a recursive chown or chmod has changed the files of the volumes ",
            [each.changed_volumes for each in reports],
        ),
    ):
        items = sorted({truncate(item, 256) for listed in lists for item in listed})
        if items or is_complete:
            _set_problem(status, kind, start + join_first(items, 3) if items else "", now)


def _with_host(old: MachineStatus, host: MachineStatus) -> MachineStatus:
    fields = {
        field.name: value for field, value in old.ListFields() if field.name in _LEADERS_FIELDS
    }
    for field, value in host.ListFields():
        if field.name not in _LEADERS_FIELDS:
            fields[field.name] = value
    return MachineStatus(**fields)


def _set_readiness(status: MachineStatus, evidence: MachineEvidence, now: float) -> None:
    ready = MachineCondition.READY
    silent = [role for role in status.roles if role not in evidence.reports]
    unready = [role for role in status.roles if not evidence.serving[role]]
    if silent and (evidence.is_complete or not condition(status.conditions, ready)):
        message = f"its {_PROGRAMS[silent[0]]} does not report"
        reason = CONTROL_SILENT if CONTROL in silent else "NodeNotReporting"
        set_condition(status.conditions, ready, "Unknown", now, reason, message)
    elif unready and (not silent or is_true(status.conditions, ready)):
        message = f"its {_PROGRAMS[unready[0]]} is not ready"
        set_condition(status.conditions, ready, "False", now, f"{unready[0]}NotReady", message)
    elif not silent:
        set_condition(status.conditions, ready, "True", now, "Reporting", "its programs report")


def _set_clock(status: MachineStatus, measured_s: float, now: float) -> None:
    offset_s = clocks.offset_to_store_s(status.clockOffsetSeconds, measured_s)
    set_count(status, "clockOffsetSeconds", offset_s)
    direction = "ahead of" if offset_s > 0 else "behind"
    message = f"its clock is {cells.duration(abs(offset_s))} {direction} the rest of the cluster"
    _set_problem(status, MachineCondition.CLOCK_SKEWED, message if offset_s else "", now)


def _set_problem(status: MachineStatus, kind: MachineCondition, message: str, now: float) -> None:
    """Set a condition that is True if there is a message."""
    if message:
        set_condition(status.conditions, kind, "True", now, kind, message)
    elif found := condition(status.conditions, kind):
        status.conditions.remove(found)
