"""`holdfast init` on an installed machine: apply changed settings.

The playbooks also upgrade and roll back through it. It restarts Holdfast's programs but no pod, and
goes back if the programs do not come up. Control nodes take turns through a Lease, so the command
may be started on all of them at once.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping
from functools import partial

import click

from holdfast.api import build_info, release
from holdfast.api.client import Client
from holdfast.api.client.endpoint import is_external
from holdfast.api.coordination.v1.coordination_pb2 import Lease
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.cli import members, quorum, session
from holdfast.cli.features.machines import (
    cluster_calls,
    drift,
    host,
    host_files,
    installation,
    layout,
    preflight,
    purge,
    releases,
    settings,
    systemd,
    unit_settings,
    units,
)
from holdfast.cli.features.machines.cluster_calls import as_admin, as_node
from holdfast.cli.features.machines.installation import report
from holdfast.cli.features.machines.preflight import PreflightOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.features.machines.switch import ReleaseSwitcher, SwitchError

TURN_S = 900
"""How long the turn of a command that was killed keeps the other control nodes waiting."""
_LEASES, _LEASE, _NAMESPACE = "leases.coordination.k8s.io", "holdfast-init", "kube-system"


def preview(given: Mapping[str, object], staged: str = "") -> None:
    """Print what `run` would change."""
    for step in drift.find(
        _checked_settings().changed(given), staged or build_info.version()
    ).steps:
        click.echo(step)


def run(given: Mapping[str, object], options: PreflightOptions, staged: str = "") -> None:
    """Make the machine run a staged release, by default this one, with its settings and `given`."""
    if not options.only_check:
        ReleaseSwitcher().recover()
    before = _checked_settings()
    machine = before.changed(given)
    if machine.is_control and (lost := host.lost_addresses(machine)):
        problem = f"this machine no longer has the address {machine.values[lost[0]]}"
        raise ApiError(Reason.CONFLICT, f"{problem}: run `holdfast repair`")
    if options.only_check:
        preflight.conclude(preflight.check_machine(machine, ()), options)
    host_files.use_proxy(machine)
    staged = staged or releases.stage_running()
    if (found := drift.find(machine, staged)).steps:
        _apply(before, machine, staged, needs_restart=found.needs_restart)
    click.echo(f"{machine.name} runs holdfast {releases.current()} with {layout.SETTINGS}")
    if idle := _idle_units(machine):
        session.warn(
            f"{idle[0]} has no data: run `holdfast repair`, or `holdfast join` with a token"
        )
    if machine.is_node and machine.values["gateway"] != before.values["gateway"]:
        label = GATEWAY_NODE_LABEL + ("=true" if machine.values["gateway"] else "-")
        report(f"As an administrator, also run `holdfast label node {machine.name} {label}`.")
    if machine.is_control and not given:
        report("To add a machine, run `holdfast token create --print-join-command`.")


def _checked_settings() -> MachineSettings:
    """Return the current settings. Raises ApiError if they lack something that the units have."""
    if problem := release.why_too_old("this machine", releases.current()):
        raise ApiError(Reason.CONFLICT, problem)
    machine = current_settings()
    if not layout.SETTINGS.exists():
        unit_settings.check_nothing_lost(_unit_texts(), units.render(machine))
    elif machine.unknown:
        session.warn(f"{layout.SETTINGS} has unknown settings: {', '.join(machine.unknown)}")
    return machine


def _apply(
    before: MachineSettings, machine: MachineSettings, staged: str, *, needs_restart: bool
) -> None:
    obsolete = units.obsolete(machine, staged)
    if "storaged" in obsolete and purge.STORAGE_MARKER.exists():
        message = f"the cluster has replicated volumes, which the release {staged} cannot serve"
        raise ApiError(Reason.CONFLICT, message)
    # A control node that is down needs no turn, so a bad setting can be repaired.
    is_serving = machine.is_control and systemd.state(layout.CONTROL_UNIT) == "active"
    with _turn(machine.name) if is_serving and needs_restart else contextlib.nullcontext():
        installation.prepare_system(machine)
        purge.remove_programs(obsolete)  # Only the current release can clean up after them.
        if needs_restart:
            _restart(before, machine, staged)
    units.write(machine, staged)
    settings.save(machine)
    units.enable(machine, staged)
    for unit in _runnable_units(machine):
        systemd.start(unit)


def _restart(before: MachineSettings, machine: MachineSettings, staged: str) -> None:
    report("restarting Holdfast's programs; pods keep running")
    is_new = staged != releases.current()
    # The switch restarts and watches exactly the programs that are not stopped.
    for unit in _idle_units(machine):
        systemd.systemctl("stop", unit)
        with tolerating(Reason.INTERNAL):  # It has not failed.
            systemd.systemctl("reset-failed", unit)
    for unit in _runnable_units(machine):
        systemd.systemctl("start", "--no-block", unit)
    try:
        ReleaseSwitcher().switch(
            staged, lambda: units.write(machine, staged), lambda: _health_problem(machine)
        )
    except SwitchError:
        host_files.write(before)
        raise
    if is_new:
        releases.prune()


def _role_units(machine: MachineSettings) -> list[str]:
    return [unit for unit in units.started_at_boot(machine) if unit.endswith(".service")]


def _idle_units(machine: MachineSettings) -> list[str]:
    return [unit for unit in _role_units(machine) if unit in host.units_without_data()]


def _runnable_units(machine: MachineSettings) -> list[str]:
    return [unit for unit in _role_units(machine) if unit not in host.units_without_data()]


def current_settings() -> MachineSettings:
    """Return the stored settings or, if their file is lost, those of the units."""
    return host.stored_settings() or settings.parse(unit_settings.recover(_unit_texts()))


def _unit_texts() -> dict[str, str]:
    return {name: path.read_text("utf-8") for name, path in purge.installed_units().items()}


def _health_problem(machine: MachineSettings) -> str:
    runnable = _runnable_units(machine)
    try:
        if layout.CONTROL_UNIT in runnable and (
            problem := cluster_calls.call(
                as_admin(), partial(installation.control_problem, machine.name)
            )
        ):
            return problem
        if layout.NODE_UNITS[0] in runnable:
            return cluster_calls.call(as_node(), partial(installation.node_problem, machine.name))
    except ApiError as error:
        return error.message
    return ""


@contextlib.contextmanager
def _turn(name: str) -> Iterator[None]:
    """Wait until this control node may restart, and keep the others waiting during the block."""
    # A single control node has nobody to wait for.
    if list(map(is_external, as_admin().addresses)) in ([False], [True], [False, True]):
        yield
        return

    async def obstacle(client: Client) -> str:
        # Of two control nodes neither can be spared, so the API pauses.
        is_pair = sum(member.voter for member in await members.list_members(client)) == 2
        spare = "" if is_pair else name
        return await take_turn(client, name, time.time()) or await quorum.check_members(
            client, as_admin(), (), spare
        )

    try:
        cluster_calls.wait(as_admin, obstacle)
        yield
    finally:
        with contextlib.suppress(ApiError):  # The turn then expires.
            cluster_calls.call(as_admin(), lambda client: end_turn(client, name))


async def take_turn(client: Client, name: str, now: float) -> str:
    """Take or renew the Lease. Return why that is not possible yet, or ""."""
    lease = Lease()
    lease.metadata.name = _LEASE
    with tolerating(Reason.NOT_FOUND):
        lease = await client.get(_LEASES, _LEASE, _NAMESPACE)
    holder = lease.spec.holderIdentity
    if holder not in ("", name) and now < lease.spec.renewTime.seconds + TURN_S:
        return f"`holdfast init` is restarting the control node {holder}"
    lease.spec.holderIdentity, lease.spec.renewTime.seconds = name, int(now)
    with tolerating(Reason.ALREADY_EXISTS, Reason.CONFLICT):
        write = client.update if lease.metadata.uid else client.create
        await write(_LEASES, lease, namespace=_NAMESPACE)
        return ""
    return "`holdfast init` is restarting another control node"


async def end_turn(client: Client, name: str) -> None:
    """Delete the Lease if this control node holds it. Raises ApiError."""
    if (await client.get(_LEASES, _LEASE, _NAMESPACE)).spec.holderIdentity == name:
        await client.delete(_LEASES, _LEASE, _NAMESPACE)
