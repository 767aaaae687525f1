"""Start what has been stopped on a machine, and restart what runs but does not work."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial

from holdfast.api import kinds
from holdfast.api.advice.member_rules import new_cluster_step
from holdfast.api.advice.recovery_steps import Precondition, RecoveryStep, repair_step
from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines.installed_files import REQUESTS
from holdfast.cli.features.machines import (
    cluster_calls,
    contact,
    firewall,
    host,
    installation,
    layout,
    purge,
    system_services,
    systemd,
    units,
)
from holdfast.cli.features.machines.repair import addresses, control, node, preconditions
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.features.machines.switch import PROGRAMS
from holdfast.cli.output.diagnosis import request_diagnosis

_READ_LOGS = RecoveryStep("read the logs", ("journalctl --lines=100 --unit='holdfast-*'",))
_CHECK_OTHERS = RecoveryStep("check that the control nodes are up, and repair them first", ())
_CHECK_PEERS = RecoveryStep(
    "check that the other control nodes are up, and repair them first",
    (),
    needs=(Precondition.OTHER_MEMBER,),
)
_NAME_SERVER = RecoveryStep("if they have moved, give one of their new addresses with --server", ())
_EXECUTOR_TRIGGER = "holdfast-machine.path"


def find_system(machine: MachineSettings, _options: RepairOptions) -> Iterator[Repair]:
    """Find what containerd and the firewall lack."""
    if machine.is_node and not system_services.is_containerd_prepared():
        problem = "containerd is stopped, or not configured for pods"
        yield Repair(problem, "configure and start containerd", system_services.prepare_containerd)
    if rules := firewall.to_open(machine):
        problem = f"the firewall has no rule for {', '.join(rules)}"
        yield Repair(problem, "allow them", partial(firewall.open_ports, machine))


def find_stopped(machine: MachineSettings, _options: RepairOptions) -> Iterator[Repair]:
    """Find the units that do not run, or would not after a reboot."""
    idle = host.units_without_data()
    for unit in units.started_at_boot(machine):
        if not systemd.is_enabled(unit):
            enable = partial(units.enable, machine)
            yield Repair(f"{unit} would not start at boot", "enable the units", enable)
        is_blind = unit == _EXECUTOR_TRIGGER and not REQUESTS.is_dir()
        if unit not in idle and (is_blind or _is_stopped(unit)):
            start = partial(systemd.systemctl, "restart", "--no-block", unit)
            yield Repair(f"{unit} is stopped", f"start {unit}", start, (_READ_LOGS,))


def restart_programs(spared: Collection[str] = ()) -> None:
    """Restart the programs that run, and the path units, after their files have come back."""
    services = purge.installed_units()
    names = [path.name for path in purge.path_units(services)]
    names += [unit for unit in PROGRAMS if layout.UNITS / unit in services.values()]
    if names := [name for name in names if name not in spared]:
        systemd.systemctl("try-restart", "--no-block", *names)


def _is_stopped(unit: str) -> bool:
    """Return whether a unit neither runs nor waits for its turn to start."""
    return not systemd.state(unit, "Job") and systemd.state(unit) in ("inactive", "failed")


def find_symptoms(machine: MachineSettings) -> Iterator[Repair]:
    """Find that the machine does not do its work, although nothing on it is seen to be damaged."""
    for symptom in _symptoms(machine):
        # The operator's own rules may be enough, so they are widened only if something fails.
        if rules := firewall.closed_ports(machine):
            problem = f"{symptom.problem}; the firewall has no rule for {', '.join(rules)}"
            allow = partial(firewall.allow, rules)
            yield replace(symptom, problem=problem, action="allow them", perform=allow)
        else:
            yield symptom


def _symptoms(machine: MachineSettings) -> Iterator[Repair]:
    if machine.is_control and not contact.is_serving(machine):
        if refill := control.find_earlier_member(machine):
            yield refill
            return
        if _was_removed(machine):
            step = replace(node.NEW_TOKEN, commands=("holdfast member add --print-join-command",))
            yield Repair("this control node was removed from the cluster", advice=(step,))
            return
        announcement = replace(addresses.announcement(machine), needs=(Precondition.OTHER_MEMBER,))
        advice = (_CHECK_PEERS, announcement, _READ_LOGS, new_cluster_step(""))
        failure = _start_failure(layout.CONTROL_UNIT)
        if not failure and addresses.is_isolated(machine):  # Neither time nor a restart helps.
            yield Repair("no other control node answers", advice=advice)
            return
        if not failure and (count := preconditions.count_voters(machine)).spare < 0:
            # A restart would end the reads that it still serves. It may only be starting, however.
            problem = f"only {count.answering} of {count.total} control nodes answer"
            yield Repair(f"{problem}, which is no majority", advice=advice, is_symptom=True)
            return
        restart = partial(systemd.systemctl, "restart", "--no-block", layout.CONTROL_UNIT)
        problem = failure or "the control node has no leader, or hangs"
        yield Repair(problem, "restart the control node", restart, advice, is_symptom=True)
    elif machine.is_node:
        yield from _node_symptoms(machine)


def _was_removed(machine: MachineSettings) -> bool:
    with contextlib.suppress(ApiError):
        listed = contact.members_at(contact.own_credentials().addresses)
        return bool(listed) and all(member.name != machine.name for member in listed)
    return False


def _start_failure(unit: str) -> str:
    is_starting = systemd.state(unit) == "activating" or systemd.state(unit, "Job")
    return f"{unit} has not started: {systemd.last_error(unit)}" if is_starting else ""


def _node_symptoms(machine: MachineSettings) -> Iterator[Repair]:
    try:
        problem = cluster_calls.call(cluster_calls.as_node(), partial(_node_problem, machine.name))
    except ApiError as error:
        problem = f"the node cannot use the API: {error.message}"
        if error.reason is not Reason.NOT_FOUND:
            # Without the API, a restarted program would know less than the running one.
            is_rejected = error.reason is Reason.UNAUTHORIZED
            advice = (node.NEW_TOKEN,) if is_rejected else (_CHECK_OTHERS, _NAME_SERVER)
            yield Repair(problem, advice=advice, is_symptom=True)
            return
    programs = [unit for unit in PROGRAMS[1:] if unit in units.render(machine)]
    if problem := next(filter(None, map(_start_failure, programs)), problem):
        action = "restart containerd and the node's programs; pods keep running"
        yield Repair(problem, action, partial(_restart, programs), (_READ_LOGS,), is_symptom=True)


async def _node_problem(name: str, client: Client) -> str:
    """Return the problem for which the cluster proposes to repair this node, or ""."""
    await client.status(contact.ANSWER_S)
    with contextlib.suppress(ApiError):
        why = await request_diagnosis(client, kinds.by_resource("nodes"), "", name)
        for problem in (problem for trouble in why.troubles for problem in trouble.problems):
            advised = [(step.machine, tuple(step.lines)) for step in problem.steps]
            if (name, repair_step(name).commands) in advised:
                return f"{name}: {problem.cause}"
    return await installation.node_problem(name, client)


def _restart(programs: list[str]) -> None:
    system_services.restart_containerd()
    systemd.systemctl("try-restart", "--no-block", *programs)
