"""The subcommands of `holdfast storage` that bring volumes back, and `rotate-keys`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import client as pool_client
from holdfast.api.features.storagepool import faults, recovery
from holdfast.api.objects.storage import claims, csi, replicated
from holdfast.cli import confirmation, session, shared_flags
from holdfast.cli.features.storagepool.changes import PoolChange, confirm
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.phrases import format_count, join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool

NAMED_MAX = 10
_TIMEOUT_HELP = "Stop waiting after this time, and fail. The work goes on. 0 means never."
_timeout = duration_option("--timeout", default="30m", help=_TIMEOUT_HELP)
_handles = click.argument("handles", metavar="HANDLE...", nargs=-1, required=True)


@click.command()
@session.connected
@_handles
@click.option("--name", metavar="NAME", help="Give the claim or snapshot this name.")
@click.option("--block", is_flag=True, help="Use volumeMode Block, if the former claim is unknown.")
@_timeout
async def adopt(
    client: Client,
    target: ClusterTarget,
    handles: Sequence[str],
    name: str | None,
    block: bool,
    timeout: float,
) -> None:
    """Create claims and snapshots for data in the pool that the cluster does not know.

    `storage status` lists the handles. A volume gets the namespace and name of its former claim,
    unless you give -n or --name, or the name is taken. If that claim is unknown, the default
    namespace is kube-system.
    """
    if name and len(handles) > 1:
        raise click.UsageError("--name needs exactly one HANDLE")
    change = PoolChange(client, wait=True, timeout=timeout)
    for item in await recovery.unknown_volumes(client, handles):
        namespace = target.namespace_flag or item.claim.partition("/")[0] or "kube-system"
        item.volumeMode = "Block" if block else item.volumeMode
        title, pending = await recovery.adopt(client, item, namespace, name or "")
        await change.wait(pending)
        click.echo(f"{item.handle} is now {title}")
    await change.wait(lambda: recovery.pending_status(client, handles))


@click.command()
@session.connected
@_handles
@confirmation.yes_flag
@_timeout
async def discard(
    client: Client, _target: ClusterTarget, handles: Sequence[str], yes: bool, timeout: float
) -> None:
    """Erase volumes and snapshots in the pool that the cluster does not know."""
    items = await recovery.unknown_volumes(client, handles)
    confirm(f"This erases {join_first(handles, NAMED_MAX)} for good.", yes=yes)
    change = PoolChange(client, wait=True, timeout=timeout)
    for item in items:
        await change.wait(await recovery.discard(client, item))
        click.echo(f"{item.handle} erased")
    await change.wait(lambda: recovery.pending_status(client, handles))


@click.command()
@session.connected
@click.argument("name", metavar="CLAIM")
@confirmation.yes_flag
@_timeout
async def repair(
    client: Client, target: ClusterTarget, name: str, yes: bool, timeout: float
) -> None:
    """Take a snapshot of a claim, and then repair its XFS or ext4 file system.

    The repair runs when a pod mounts the volume, so the claim's running pods are replaced. It drops
    what it cannot make consistent, and the snapshot keeps the volume as it was.
    """
    change = PoolChange(client, wait=True, timeout=timeout)
    work = recovery.FileSystemRepair(client, target.namespace, name)
    if running := await work.prepare():
        confirm(f"This replaces the pods {join_first(running, NAMED_MAX)}.", yes=yes)
    snapshot = await work.request()
    await change.wait(work.pending_snapshot)
    click.echo(f"volumesnapshot/{snapshot} keeps the volume as it was")
    await work.stop_pods()
    await change.wait(work.pending_repair)
    click.echo(f"persistentvolumeclaim/{name}: {work.outcome}")
    command = f"holdfast delete volumesnapshot {snapshot} -n {target.namespace}"
    click.echo(f"when you have checked the data, run `{command}`")


@click.command()
@session.connected
@click.argument("names", metavar="[CLAIM]...", nargs=-1)
@shared_flags.all_namespaces
@click.option("--backup", metavar="NAME", help="Use this backup, not the newest with the claim.")
@duration_option("--timeout", default="0s", help=_TIMEOUT_HELP)
async def restore(
    client: Client,
    target: ClusterTarget,
    names: Sequence[str],
    all_namespaces: bool,
    backup: str | None,
    timeout: float,
) -> None:
    """Give claims whose volumes are lost new volumes, with their files from a backup.

    Without CLAIM, it restores all such claims of the namespace. The claims stay, and their pods
    start when the files are complete.
    """
    if names and all_namespaces:
        raise click.UsageError("give either CLAIM or --all-namespaces")
    await pool_client.get_pool(client)
    chosen = [await client.get(claims.CLAIMS, name, target.namespace) for name in names]
    if not names:
        listed = await client.list(claims.CLAIMS, "" if all_namespaces else target.namespace)
        chosen = [each for each in listed.objects if faults.fault_of(each) in faults.NEED_BACKUP]
    if not chosen:
        click.echo("no claim has lost its volume")
    available, started, errors = await recovery.usable_backups(client, backup or ""), [], []
    for claim in chosen:
        try:
            started.append(await recovery.restore(client, claim, available))
        except ApiError as error:
            errors.append(error.message)
    for outcome, pending in started:
        await PoolChange(client, wait=True, timeout=timeout).wait(pending)
        click.echo(outcome)
    if errors:
        raise ApiError(Reason.CONFLICT, join_first(errors, NAMED_MAX))


@click.command("rotate-keys")
@session.connected
@_timeout
async def rotate_keys(client: Client, _target: ClusterTarget, timeout: float) -> None:
    """Give the pool a new secret, and its servers new keys. Pods keep running.

    The servers restart on one node after the other. A mounted volume keeps its own key until its
    next mount. If a rotation is under way, this waits for that one.
    """

    def edit(pool: StoragePool) -> None:
        pool.spec.keyGeneration = max(pool.spec.keyGeneration, pool.status.keys.generation + 1)

    async def pending() -> list[str]:
        shown = (await pool_client.get_pool(client)).status.keys
        is_done = shown.generation >= new.spec.keyGeneration
        return [] if is_done else [shown.message or "the leader has not seen the change yet"]

    _, new = await pool_client.edit_pool(client, edit)
    await PoolChange(client, wait=True, timeout=timeout).wait(pending)
    click.echo(f"the pool has the keys of generation {new.spec.keyGeneration}")
    attachments = (await client.list(csi.ATTACHMENTS)).objects
    if count := sum(each.spec.attacher == replicated.DRIVER for each in attachments):
        click.echo(f"{format_count(count, 'mounted volume')} will get a new key at the next mount")


COMMANDS = (adopt, discard, repair, restore, rotate_keys)
