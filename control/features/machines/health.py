"""The health rules of Machines and MaintenanceWindows.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.member_rules import member_steps
from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step, volume_owners_step
from holdfast.api.features.machines import machines, windows
from holdfast.api.features.machines.machines import MachineCondition, RebootPhase
from holdfast.api.objects import readiness
from holdfast.api.objects.conditions import condition
from holdfast.api.values import times
from holdfast.control.features.machines import member_health
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState, reason_code
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank
from holdfast.control.store.commands import Key
from holdfast.system.packages.outside_programs import HAPROXY_UPDATE_ADVICE

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine
    from holdfast.control.cache import CacheEntry

DAY_S = 86400.0
BLOCKED_S = 3600.0
"""How long a reboot whose turn has come may wait for the cluster."""
FILES_LOST_S = 10.0
"""How long a file may be missing, as it is while a node gets new credentials."""
_FAULTS = (*generic.BAD, "Deadlock", "Problem", "ReadonlyFilesystem", "Restart", "Unhealthy")
"""The endings of the added conditions of a Node that raise an alert. Others may be good news."""
_REMEDIES = {
    MachineCondition.CLOCK_SKEWED: (
        "clock",
        "turn on time synchronization on that machine",
        "timedatectl set-ntp true",
    ),
    MachineCondition.DISK_FILLING: (
        "disk",
        "find what grows on that machine, and free space or enlarge the disk",
        "du -xh --max-depth=3 /var | sort -h | tail",
    ),
    MachineCondition.HAPROXY_STALE: ("haproxy", HAPROXY_UPDATE_ADVICE, ""),
}
"""The topic, the hint and the command for each condition that warns."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(machines.RESOURCE, diagnose_machine, rank=ProblemRank.NODE, condition=None)
    rules.add(machines.WINDOWS, diagnose_window, rank=None, condition=None)
    rules.extend(["nodes"], _list_added_conditions)
    rules.maintenance.append(_is_in_maintenance)
    rules.rebootable.append(_is_rebootable)
    rules.preconditions.append(member_health.preconditions)
    rules.cluster_rules += (
        member_health.diagnose_members,
        member_health.diagnose_elections,
        member_health.diagnose_versions,
    )


def _is_in_maintenance(context: DiagnosisContext, name: str) -> bool:
    entry = context.cluster.get(machines.RESOURCE, "", name)
    return entry is not None and machines.in_maintenance(entry.message, context.now)


def _is_rebootable(context: DiagnosisContext, name: str) -> bool:
    if (entry := context.cluster.get(machines.RESOURCE, "", name)) is None:
        return False
    machine: Machine = entry.message
    return machine.status.managed and not machines.has_open_reboot(machine)


def _list_added_conditions(
    _context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis
) -> None:
    """List the conditions that other programs set on a Node, for which `check` fails too."""
    notices = {item.reason for item in diagnosis.problems if item.state is ProblemState.NOTICE}
    if not notices:
        return
    for added in entry.message.status.conditions:
        if (
            added.status == "True"
            and (reason := reason_code(added.type, "NodeCondition")) in notices
        ):
            is_fault = added.type.endswith(_FAULTS)
            diagnosis.update(
                reason, state=ProblemState.LASTING, topic=reason, is_quiet=not is_fault
            )


def diagnose_window(context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Say when a window is open."""
    if windows.open_since([entry.message], context.now) is not None:
        return Diagnosis(summary="it is open")
    if period := windows.next_period([entry.message], context.now):
        return Diagnosis(summary=f"it opens at {times.time_text(int(period[0]))}")
    diagnosis = Diagnosis()
    hint = "update the package tzdata on the control nodes"
    diagnosis.report("UnknownTimeZone", "the leader does not know its time zone", hint)
    return diagnosis


def diagnose_machine(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Report a machine's control node, clock, disks and reboots. Its Node has a rule of its own."""
    machine: Machine = entry.message
    diagnosis = Diagnosis(summary="it is ready")
    node = context.cluster.get("nodes", "", entry.key.name)
    origins = (node.key,) if node and not readiness.node_ready(node.message) else ()
    if machines.is_rebooting(machine):
        _check_progress(context, machine, origins, diagnosis)
    else:
        _check_readiness(context, machine, origins, diagnosis)
        _check_waiting_reboot(context, machine, diagnosis)
    for kind, (topic, hint, command) in _REMEDIES.items():
        if found := condition(machine.status.conditions, kind):
            since = found.lastTransitionTime.seconds
            diagnosis.report(
                kind,
                found.message,
                hint,
                command,
                state=context.lasting_after(since),
                since=since,
                topic=topic,
                blocks=False,
                is_muted=_is_duplicate(context, machine, kind),
            )
    _check_files(context, machine, diagnosis)
    for text in machine.status.outdatedPrograms:
        diagnosis.note("ProgramOutdated", text, "run `holdfast check` on that machine")
    return diagnosis


def _check_files(context: DiagnosisContext, machine: Machine, diagnosis: Diagnosis) -> None:
    name = machine.metadata.name
    faults = {
        MachineCondition.FILES_UNUSABLE: ("", "file-system", repair_step(name)),
        MachineCondition.FILES_LOST: (
            ", and needs a repair before it restarts",
            "files",
            repair_step(name, "restore the files"),
        ),
        MachineCondition.VOLUME_OWNERS_CHANGED: (
            ", so their programs may fail",
            "volumes",
            volume_owners_step(name),
        ),
    }
    for kind, (consequence, topic, step) in faults.items():
        if found := condition(machine.status.conditions, kind):
            since = found.lastTransitionTime.seconds
            diagnosis.report(
                found.type,
                found.message + consequence,
                steps=[step],
                state=context.lasting_after(since, FILES_LOST_S),
                since=since,
                topic=topic,
                blocks=False,
            )


def _is_duplicate(context: DiagnosisContext, machine: Machine, kind: str) -> bool:
    """Return whether an earlier Machine is the same host, as under `up`, and has the condition."""
    if machine.status.managed or not machine.status.bootID:
        return False
    return context.once(_first_by_boot, kind).get(machine.status.bootID) != machine.metadata.name


def _first_by_boot(context: DiagnosisContext, kind: str) -> dict[str, str]:
    return {
        entry.message.status.bootID: entry.key.name
        for entry in reversed(context.cluster.list(machines.RESOURCE))
        if condition(entry.message.status.conditions, kind)
    }


def _check_readiness(
    context: DiagnosisContext, machine: Machine, origins: tuple[Key, ...], diagnosis: Diagnosis
) -> None:
    ready = condition(machine.status.conditions, MachineCondition.READY)
    if ready is None or ready.status == "True":
        return
    # A control node that has never reported is not known to be down.
    if ready.reason != machines.CONTROL_SILENT or not machine.status.controlRelease:
        diagnosis.note("MachineNotReady", ready.message)
        return
    since, name = ready.lastTransitionTime.seconds, machine.metadata.name
    diagnosis.report(
        "ControlNodeDown",
        ready.message,
        "check that the machine is up, and that it reaches the other control nodes",
        steps=member_steps(name),
        state=context.lasting_after(since),
        since=since,
        origins=origins,
        is_muted=any(applies(context, name) for applies in context.rules.maintenance),
    )


def _check_progress(
    context: DiagnosisContext, machine: Machine, origins: tuple[Key, ...], diagnosis: Diagnosis
) -> None:
    reboot = machine.status.reboot
    since = reboot.lastTransitionTime.seconds
    if machines.in_maintenance(machine, context.now):
        cause = f"it is being rebooted: {reboot.message}"
        diagnosis.report(
            "Rebooting", cause, state=ProblemState.IN_PROGRESS, since=since, label=reboot.phase
        )
        return
    is_missing = reboot.phase == RebootPhase.REBOOTING
    cause = "it has not come back" if is_missing else reboot.message
    first = "look at the machine's console" if is_missing else "fix that"
    diagnosis.report(
        "RebootBlocked",
        f"its reboot does not advance, and no other machine reboots meanwhile: {cause}",
        steps=[
            RecoveryStep(
                f"{first}, or cancel the reboot",
                (f"holdfast reboot --cancel {machine.metadata.name}",),
            )
        ],
        since=since,
        origins=origins,
        topic="reboot",
    )


def _check_waiting_reboot(
    context: DiagnosisContext, machine: Machine, diagnosis: Diagnosis
) -> None:
    """Report a reboot that has failed, cannot start, or is needed and has not happened."""
    reboot, command = machine.status.reboot, f"holdfast reboot {machine.metadata.name}"
    required = condition(machine.status.conditions, MachineCondition.REBOOT_REQUIRED)
    required_at = required.lastTransitionTime.seconds if required else int(context.now)
    since, state = reboot.lastTransitionTime.seconds, ProblemState.LASTING
    is_recent = required_at <= since or context.now < since + DAY_S
    if reboot.phase == RebootPhase.FAILED and machine.spec.reboot.id == reboot.id and is_recent:
        reason, cause = "RebootFailed", f"its reboot failed: {reboot.message}"
        hint = "fix that and try again; --force accepts the loss of pods or availability"
    elif reboot.phase == RebootPhase.PENDING and reboot.reason not in ("Queued", "WindowClosed"):
        reason, cause = "RebootBlocked", f"its reboot cannot start: {reboot.message}"
        hint, command = "fix that, or cancel the reboot", f"{command} --cancel"
        state = context.lasting_after(since, BLOCKED_S)
    elif required or reboot.phase == RebootPhase.PENDING:
        reason, since = "RebootPending", required_at if required else since
        cause = f"it needs a reboot, because {required.message}" if required else reboot.message
        due_at, hint = _reboot_due(context, machine, since)
        command = command if machine.status.managed and reboot.reason != "Queued" else ""
        is_duplicate = required and _is_duplicate(context, machine, required.type)
        if context.now < due_at or is_duplicate or reboot.reason == "Queued":
            state = ProblemState.NOTICE
    else:
        return
    steps = [RecoveryStep(hint, (command,))] if command else []
    diagnosis.report(
        reason,
        cause,
        hint,
        command,
        steps=steps,
        state=state,
        since=since,
        topic="reboot",
        blocks=False,
    )


def _reboot_due(context: DiagnosisContext, machine: Machine, since: float) -> tuple[float, str]:
    """Return when a needed reboot should have happened, and what to do about it."""
    if not machine.status.managed:
        return since + DAY_S, "reboot the machine yourself"
    stored = (entry.message for entry in context.cluster.list(machines.WINDOWS))
    if period := windows.next_period(stored, since):
        return period[1], "wait for the next maintenance window, or reboot it now"
    return since + DAY_S, "reboot it now, or let `holdfast maintenance-window set` choose a time"
