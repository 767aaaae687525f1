"""Prints the plan, the progress and the status of an upgrade."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.bulk.object_watch import follow_created
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import plan, upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.cli.output import reports
from holdfast.system.text.escapes import printable
from holdfast.system.text.phrases import format_count, join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.machines.v1.machines_pb2 import Machine
    from holdfast.api.rpc.v1.cluster_pb2 import ClusterStatusReply
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade, ClusterUpgradeSpec

_NAMES_MAX = 10
_GOALS: dict[str, tuple[UpgradePhase, ...]] = {
    UpgradeAction.UPGRADE: (UpgradePhase.UPGRADED, UpgradePhase.FINISHED),
    UpgradeAction.ROLL_BACK: (UpgradePhase.ROLLED_BACK,),
    UpgradeAction.FINISH: (UpgradePhase.FINISHED,),
}


def print_plan(
    spec: ClusterUpgradeSpec, pending: Sequence[Machine], cluster: ClusterStatusReply
) -> None:
    """Print the steps that bring the `pending` machines, which are in order, to the release."""
    steps = [
        f"Unpack the release on {format_count(len(pending), 'machine')}",
        f"Save a backup in {upgrades.BACKUP_DIR} on each control node",
    ]
    if controls := [each.metadata.name for each in pending if plan.is_control(each)]:
        pause = " (the API pauses meanwhile)" if len(cluster.members) < 3 else ""
        steps.append(f"Switch the control nodes, one at a time{pause}: {', '.join(controls)}")
    if nodes := [each.metadata.name for each in pending if not plan.is_control(each)]:
        names = join_first(nodes, _NAMES_MAX)
        steps.append(f"Switch the nodes, {spec.parallelism} at a time: {names}")
    if spec.dataFormat > cluster.format:
        steps.append(f"Keep data format {cluster.format} until you run `holdfast upgrade finish`")
    previous = join_first(sorted({each.status.currentRelease for each in pending}), 3)
    click.echo(printable(f"Upgrade from {previous} to {spec.release}. Pods keep running."))
    for number, step in enumerate(steps, 1):
        click.echo(f"  {number}. {step}")


async def follow(client: Client, started: ClusterUpgrade) -> None:
    """Print each step until the upgrade rests. Raises ApiError unless it reaches its goal."""
    last_line = ""

    def rests(upgrade: ClusterUpgrade) -> bool:
        nonlocal last_line
        if upgrade.status.observedGeneration < started.metadata.generation:
            return upgrades.is_closed(upgrade)
        if upgrades.is_active(upgrade) and _progress(upgrade) != last_line:
            click.echo(last_line := _progress(upgrade))
        return not upgrades.is_active(upgrade)

    upgrade = await follow_created(client, upgrades.RESOURCE, started, rests)
    if upgrade is None:
        raise ApiError(Reason.NOT_FOUND, f"{started.metadata.name} was deleted")
    if upgrade.status.phase not in _GOALS[started.spec.action]:
        if advice := _advice(upgrade):
            click.echo(advice)
        message = f"{upgrade.metadata.name} has stopped: {printable(upgrade.status.message)}"
        raise ApiError(Reason.CONFLICT, message)
    click.echo(f"{_progress(upgrade)}\n{_advice(upgrade)}".strip())


async def print_status(client: Client, upgrade: ClusterUpgrade | None) -> None:
    """Print the latest upgrade, the data format, and the release of each machine."""
    if upgrade is None:
        click.echo("Upgrade:      none")
    else:
        click.echo(f"Upgrade:      {upgrade.metadata.name}, to {upgrade.spec.release}")
        click.echo(f"State:        {_progress(upgrade)}")
        if upgrade.status.backupFile:
            click.echo(f"Backup:       {upgrade.status.backupFile} on each control node")
    click.echo(f"Data format:  {(await client.status()).format}\n")
    rows = [
        [
            machine.metadata.name,
            ",".join(machine.status.roles),
            "Ready" if machines.is_ready(machine) else "NotReady",
            printable(",".join(sorted(plan.releases_of(machine)))) or "-",
            machine.spec.request.action if machines.has_open_request(machine) else "-",
        ]
        for machine in (await client.list(machines.RESOURCE)).objects
    ]
    click.echo("\n".join(format_table(["MACHINE", "ROLES", "STATUS", "RELEASE", "TASK"], rows)))
    if upgrade is not None and (advice := _advice(upgrade)):
        click.echo(f"\n{advice}")


async def print_status_json(client: Client, upgrade: ClusterUpgrade | None) -> None:
    """Print what `print_status` does, as JSON."""
    listed = [
        {
            "name": machine.metadata.name,
            "roles": [*machine.status.roles],
            "ready": machines.is_ready(machine),
            "releases": sorted(plan.releases_of(machine)),
            "task": machine.spec.request.action if machines.has_open_request(machine) else None,
        }
        for machine in (await client.list(machines.RESOURCE)).objects
    ]
    latest = upgrade and reports.of_object(upgrades.RESOURCE, upgrade)
    data_format = (await client.status()).format
    reports.print_json({"upgrade": latest, "dataFormat": data_format, "machines": listed})


def _progress(upgrade: ClusterUpgrade) -> str:
    status = upgrade.status
    count = f"{status.upgradedMachines} of {status.totalMachines} upgraded"
    return printable(f"{status.phase} ({count}): {status.message}") if status.phase else "Pending"


def _advice(upgrade: ClusterUpgrade) -> str:
    if upgrades.is_active(upgrade) or upgrades.is_closed(upgrade):
        return ""
    if upgrade.status.phase == UpgradePhase.FAILED:
        return "Retry with `holdfast upgrade resume`, or go back with `holdfast upgrade rollback`."
    if upgrades.raises_format(upgrade):
        return (
            f"Run `holdfast upgrade finish` to raise the data format to {upgrade.spec.dataFormat}. "
            "Until then, `holdfast upgrade rollback` goes back."
        )
    return "The data format is unchanged. `holdfast upgrade rollback` goes back."
