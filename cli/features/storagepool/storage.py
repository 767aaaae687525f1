"""`holdfast storage`: manage the pool of disks that holds replicated volumes."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.describe import layout
from holdfast.api.features.storagepool import client as pool_client
from holdfast.api.features.storagepool import describe, disks, pools, rules
from holdfast.api.objects.storage import replicated
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, StoragePool
from holdfast.cli import confirmation, session
from holdfast.cli.features.storagepool import recovery, usage
from holdfast.cli.features.storagepool.changes import PoolChange
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client

_TIMEOUT_HELP = "Stop waiting after this time, and fail. The change goes on. 0 means never."
_wait = click.option("--wait/--no-wait", default=True, help="Wait until the change is complete.")
_timeout = duration_option("--timeout", default="15m", help=_TIMEOUT_HELP)
_copy_timeout = duration_option("--timeout", default="0s", help=_TIMEOUT_HELP)
_force = click.option(
    "--force", is_flag=True, help="Start although the data does not fit on the disks that remain."
)


@click.group("storage")
def command() -> None:
    """Manage the disks of replicated volumes, which keep three copies on different nodes.

    A DISK is an empty block device, as in node-1=/dev/sdb, or the size of a new file in the node's
    directory, as in node-1=50Gi. A device that holds anything is never taken.
    """


command.add_command(usage.command)
for _subcommand in recovery.COMMANDS:
    command.add_command(_subcommand)


@command.command()
@session.flags
@click.argument("given", metavar="[NODE=DISK]...", nargs=-1, type=disks.parse)
@click.option("--device", metavar="PATH", help="Use this device on every node that is not named.")
@click.option(
    "--size", metavar="SIZE", help="Use a file of this size on every node that is not named."
)
@_wait
@_timeout
def enable(
    target: ClusterTarget,
    given: Sequence[PoolDisk],
    device: str | None,
    size: str | None,
    **waiting: Any,
) -> None:
    """Turn replicated volumes on, with disks on at least three nodes.

    You can repeat the command. It then adds the disks that the pool lacks, except on nodes that
    have other ones, and drops the rejected disks that you no longer name.
    """
    if device and size:
        raise click.UsageError("--device cannot go with --size")
    if not (given or device or size):
        raise click.UsageError("name the disks, as in node-1=/dev/sdb, or use --device or --size")
    if broken := (device and rules.device_rule(device)) or (size and rules.size_rule(size)):
        raise click.UsageError(f"{'--device' if device else '--size'} {broken}")

    async def work(client: Client) -> None:
        nodes = (await client.list("nodes")).objects if device or size else []
        names = sorted({node.metadata.name for node in nodes} - {disk.node for disk in given})
        others = (PoolDisk(node=name, device=device, size=size) for name in names)
        await PoolChange(client, **waiting).enable([*given, *others])

    session.run(target, work)


@command.command()
@session.connected
@reports.flag
async def status(client: Client, _target: ClusterTarget, as_json: bool) -> None:
    """Show the pool's space, disks and problems, and what you can do about those."""
    from holdfast.cli.checks.objects import read_problems

    pool = await pool_client.get_pool(client)
    if as_json:
        problems = [*map(reports.of_message, await read_problems(client, replicated.POOLS))]
        reports.print_json(
            {"pool": reports.of_object(replicated.POOLS, pool), "problems": problems}
        )
        return
    for line in layout.render(describe.state_fields(pool, time.time())):
        click.echo(line)
    for problem in await read_problems(client, replicated.POOLS):
        click.echo(f"\n{problem.reason}: {printable(problem.cause)}")
        for step in problem.steps or [problem.step] * bool(problem.step.text):
            click.echo(f"  {printable(step.text)}{':' if step.lines else ''}")
            for line in step.lines:
                click.echo(f"    {printable(line)}")


@command.command()
@session.connected
@click.argument("given", metavar="NODE=DISK...", nargs=-1, required=True, type=disks.parse)
@_wait
@_timeout
async def add(
    client: Client, _target: ClusterTarget, given: Sequence[PoolDisk], **waiting: Any
) -> None:
    """Add disks. Data then spreads to them in the background.

    With disks on only three nodes, each node has a copy of everything, so the smallest node limits
    the pool.
    """
    await PoolChange(client, **waiting).edit(lambda pool: disks.add(pool, given), given)


@command.command()
@session.connected
@click.argument("name", metavar="DISK-NAME|NODE")
@_force
@_wait
@_copy_timeout
async def remove(
    client: Client, _target: ClusterTarget, name: str, force: bool, **waiting: Any
) -> None:
    """Copy the data of a disk, or of all disks of a node, to the other disks, and then erase it."""

    def edit(pool: StoragePool) -> None:
        disks.remove(pool, name)
        if not force:
            disks.check_room(pool)

    await PoolChange(client, **waiting).edit(edit, removes=True)


@command.command()
@session.connected
@click.argument("name", metavar="DISK-NAME|NODE")
@click.argument("given", metavar="[NODE=DISK]...", nargs=-1, type=disks.parse)
@_force
@_wait
@_copy_timeout
async def replace(
    client: Client,
    _target: ClusterTarget,
    name: str,
    given: Sequence[PoolDisk],
    force: bool,
    **waiting: Any,
) -> None:
    """Replace a disk, or all disks of a node, whether they still work or not.

    Without NODE=DISK, the new disks have the nodes and the paths or sizes of the old ones, as after
    you have swapped a drive or reinstalled a machine.
    """

    def edit(pool: StoragePool) -> None:
        disks.replace(pool, name, given)
        if not force:
            disks.check_room(pool)

    await PoolChange(client, **waiting).edit(edit, given, removes=True)


@command.command()
@session.connected
@click.argument(
    "percent", type=click.IntRange(pools.RESERVE_PERCENT_MIN, pools.RESERVE_PERCENT_MAX)
)
async def reserve(client: Client, _target: ClusterTarget, percent: int) -> None:
    """Set the share of each disk that stays free, which is 15 percent at first.

    Writes wait when a disk has no more than that. Even deleting a file is a write, so lower the
    reserve to clean up a full pool, and raise it again afterwards.
    """

    def edit(pool: StoragePool) -> None:
        pool.spec.reservePercent = percent

    await PoolChange(client, wait=False, timeout=0).edit(edit)


@command.command()
@session.connected
@click.option(
    "--lost",
    is_flag=True,
    help="Give up a pool that will never work again, with all its volumes and snapshots. The claims"
    " stay, for `storage restore`.",
)
@confirmation.yes_flag
@_wait
@_timeout
async def disable(
    client: Client, _target: ClusterTarget, lost: bool = False, yes: bool = False, **waiting: Any
) -> None:
    """Turn replicated volumes off and erase the disks. No volume or snapshot may be left."""
    if pool := await pool_client.find_pool(client):
        change = PoolChange(client, **waiting)
        await (change.declare_lost(pool, yes=yes) if lost else change.prepare_deletion(pool))
        await change.disable(pool.metadata.uid)
    else:
        click.echo("replicated volumes are off")
