"""`holdfast reboot`: ask the cluster to reboot machines, and follow its progress."""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import RESOURCE, RebootPhase
from holdfast.cli import completers, session, waits
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.machines.v1.machines_pb2 import Machine

POLL_S = 1.0


@click.command("reboot")
@click.argument(
    "names", metavar="[MACHINE...]", nargs=-1, shell_complete=completers.names_of(RESOURCE)
)
@click.option("--all", "all_machines", is_flag=True, help="Select all machines.")
@click.option("--in-window", is_flag=True, help="Reboot in the next maintenance window.")
@click.option(
    "--force",
    is_flag=True,
    help="Evict pods that have no controller, wait for no Job, stop pods that cannot move"
    " regardless of their disruption budgets, and let two control nodes lose their quorum.",
)
@click.option("--cancel", is_flag=True, help="Cancel the reboots instead.")
@waits.duration_option(
    "--timeout",
    "timeout_s",
    default="1h",
    help="How long to wait without any progress. With 0, do not wait.",
)
@session.flags
def command(
    target: ClusterTarget,
    names: tuple[str, ...],
    all_machines: bool,
    in_window: bool,
    force: bool,
    cancel: bool,
    timeout_s: float,
) -> None:
    """Drain and reboot machines, one at a time.

    The cluster does the work, and continues if you interrupt this command. It keeps its quorum and
    the disruption budgets, and stops if a machine or its pods do not come back.
    """
    if bool(names) == all_machines:
        raise click.UsageError("give either the names of machines or --all")
    if cancel and (in_window or force):
        raise click.UsageError("--cancel cannot be combined with --in-window or --force")

    async def work(client: Client) -> None:
        selected = await _select(client, names)
        if cancel:
            await _cancel(client, selected)
            return
        ids = await _request(client, selected, in_window=in_window, force=force)
        if timeout_s and not in_window:
            await _follow(client, ids, timeout_s)

    session.run(target, work)


async def _select(client: Client, names: Sequence[str]) -> list[Machine]:
    stored = {each.metadata.name: each for each in (await client.list(RESOURCE)).objects}
    for name in names:
        if name not in stored:
            raise not_found(RESOURCE, name)
    return [machine for name, machine in stored.items() if name in names or not names]


async def _set_reboot(client: Client, machine: Machine, reboot: object) -> None:
    body = json.dumps({"spec": {"reboot": reboot}}).encode()
    await client.patch(RESOURCE, machine.metadata.name, "", "merge", body)


async def _cancel(client: Client, selected: Sequence[Machine]) -> None:
    # The running reboot comes last, so that no other starts in its place.
    for machine in sorted(selected, key=machines.is_rebooting):
        await _set_reboot(client, machine, None)
        outcome = "reboot cancelled" if machines.has_open_reboot(machine) else "has no open reboot"
        if machine.status.reboot.phase == RebootPhase.REBOOTING:
            outcome += ", but the machine may already have begun it"
        click.echo(f"machine/{machine.metadata.name} {outcome}")


async def _request(
    client: Client, selected: Sequence[Machine], *, in_window: bool, force: bool
) -> dict[str, str]:
    """Ask for the reboots, or join those that are open, and return their IDs by machine."""
    for machine in selected:
        if not machine.status.managed:
            message = f"cannot reboot machine {machine.metadata.name}: {machines.NOT_MANAGED}"
            raise ApiError(Reason.CONFLICT, message)
    if in_window and not (await client.list(machines.WINDOWS)).objects:
        message = (
            "there is no maintenance window: create one with `holdfast maintenance-window set`"
        )
        raise ApiError(Reason.CONFLICT, message)
    ids, leader = {}, (await client.status()).leader
    # Machines that are asked for together share an ID. If the command is repeated while some are
    # open, those that have already succeeded are not rebooted again.
    open_ids = {each.spec.reboot.id for each in selected if machines.has_open_reboot(each)}
    new_id = secrets.token_hex(6)
    for machine in sorted(selected, key=lambda each: machines.reboot_order(each, leader)):
        name, last = machine.metadata.name, machine.status.reboot
        is_done = last.phase == RebootPhase.SUCCEEDED and machine.spec.reboot.id in open_ids
        ids[name] = (
            machine.spec.reboot.id if is_done or machines.has_open_reboot(machine) else new_id
        )
        reboot = {"id": ids[name], "inWindow": in_window or None, "force": force or None}
        await _set_reboot(client, machine, reboot)
        click.echo(f"machine/{name} reboot requested")
    return ids


async def _follow(client: Client, ids: dict[str, str], timeout_s: float) -> None:
    """Print each change until all reboots have ended. Raises ApiError unless all succeed."""
    from holdfast.api.bulk.object_watch import TRANSIENT_REASONS

    clock = asyncio.get_running_loop().time
    shown: dict[str, tuple[str, str]] = dict.fromkeys(ids, ("", ""))
    deadline = clock() + timeout_s
    while any(phase not in machines.FINAL_PHASES for phase, _ in shown.values()):
        if clock() >= deadline:
            message = "timed out, but the cluster continues: see `holdfast get machines -o wide`"
            raise ApiError(Reason.TIMEOUT, message)
        await asyncio.sleep(POLL_S)
        with tolerating(*TRANSIENT_REASONS, Reason.NOT_LEADER):  # The leader may be rebooting.
            for machine in await _select(client, list(ids)):
                name, reboot = machine.metadata.name, machine.status.reboot
                state = (reboot.phase, reboot.message) if reboot.id == ids[name] else shown[name]
                if state[0] not in machines.FINAL_PHASES and ids[name] not in (
                    reboot.id,
                    machine.spec.reboot.id,
                ):
                    state = (RebootPhase.CANCELLED, "it was cancelled")
                if state != shown[name]:
                    shown[name], deadline = state, clock() + timeout_s
                    click.echo(f"machine/{name} {state[0]}: {state[1]}")
    for name, (phase, message) in shown.items():
        if phase != RebootPhase.SUCCEEDED:
            hint = f"see `holdfast why machine/{name}`"
            raise ApiError(
                Reason.CONFLICT, f"the reboot of {name} did not succeed: {message}; {hint}"
            )
