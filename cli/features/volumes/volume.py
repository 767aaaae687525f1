"""`holdfast volume`: list built-in and replicated volumes, and move, adopt or discard them."""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.volumes import moves
from holdfast.api.objects.storage import claims
from holdfast.cli import completers, confirmation, session, shared_flags
from holdfast.cli.output import reports
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove, VolumeMoveSpec

_NAMED_MAX = 10
_KEYS = ("namespace", "claim", "node", "size", "limit"), ("name", "node", "state", "claim")
"""The JSON keys of the columns of `_volume_tables`."""
_SECONDS_MAX = 2**31 - 1
_node_option = click.option(
    "--node",
    default="",
    metavar="NODE",
    shell_complete=completers.names_of("nodes"),
    help="The node that has the volume, if several have one of that name.",
)
_timeout_option = duration_option(
    "--timeout", default="1m", show_default=True, help="How long to wait. 0 means no limit."
)


@click.group("volume")
def command() -> None:
    """List built-in and replicated volumes, move them, and take deleted ones back."""


@command.command("list")
@session.connected
@reports.flag
async def list_volumes(client: Client, target: ClusterTarget, as_json: bool) -> None:
    """List the built-in and replicated volumes, and whether their size is enforced.

    Further tables have the volumes that no claim uses: the forgotten and released ones, and the
    deleted ones. With -n, it lists only those of that namespace's claims. If you may not list
    PersistentVolumes, you see the deleted volumes of your namespaces.
    """
    from holdfast.api.client import deleted_volumes
    from holdfast.cli.features.volumes import deleted

    namespace = target.namespace_flag
    gone = await deleted_volumes.list_all(client, namespace or "")
    tables: list[list[tuple[str, ...]]] = []
    with tolerating(Reason.FORBIDDEN):
        tables = await _volume_tables(client, namespace, {volume.name for volume in gone})
    if as_json:
        claimed, others = (
            [*map(_row_json, table[1:], repeat(keys))]
            for table, keys in zip(tables or ([], []), _KEYS, strict=True)
        )
        reports.print_json(
            {"claimed": claimed, "unclaimed": others, "deleted": [*map(deleted.to_json, gone)]}
        )
        return
    kind = "built-in or replicated" if tables else "deleted"
    tables.append([deleted.TITLES, *(deleted.row(volume, time.time()) for volume in gone)])
    filled = [table for table in tables if len(table) > 1]
    for index, table in enumerate(filled):
        if index:
            click.echo()
        _print_table(table)
    if not filled:
        click.echo(f"No {kind} volumes found.", err=True)


async def _volume_tables(
    client: Client, namespace: str | None, deleted_names: Collection[str]
) -> list[list[tuple[str, ...]]]:
    """Return the tables of the volumes that claims use, and of the unclaimed ones."""
    from holdfast.api.kinds.columns.storage import node_of
    from holdfast.api.objects.storage import matching, replicated, size_limits
    from holdfast.cli.features.volumes import unclaimed

    volumes = (await client.list(claims.VOLUMES)).objects
    rows = sorted(
        (
            volume.spec.claimRef.namespace or "<none>",
            volume.spec.claimRef.name or "<none>",
            "<replicated>" if replicated.is_replicated(volume) else node_of(volume),
            size.string if (size := volume.spec.capacity.get(matching.STORAGE)) else "",
            "enforced" if replicated.is_replicated(volume) else size_limits.explanation(volume),
        )
        for volume in volumes
        if not (unclaimed.is_unclaimed(volume) or volume.metadata.name in deleted_names)
        if claims.is_builtin(volume) or replicated.is_replicated(volume)
        if namespace in (None, volume.spec.claimRef.namespace)
    )
    others = sorted(
        (item.name, item.node, item.state, item.former_claim or "<unknown>")
        for item in await unclaimed.list_all(client, volumes)
        if namespace in (None, item.origin.namespace)
    )
    return [
        [("NAMESPACE", "CLAIM", "NODE", "SIZE", "LIMIT"), *rows],
        [("UNCLAIMED VOLUME", "NODE", "STATE", "CLAIM"), *others],
    ]


def _row_json(row: Sequence[str], keys: Sequence[str]) -> dict[str, str | None]:
    """A cell such as "<none>" stands for no value. Only a replicated volume has no node."""
    return {
        key: None if cell.startswith("<") else cell for key, cell in zip(keys, row, strict=True)
    }


def _print_table(table: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    for row in table:
        click.echo("   ".join(map(str.ljust, row, widths)).rstrip())


@command.command("adopt")
@click.argument("volume")
@session.flags
@click.option(
    "--claim",
    default="",
    metavar="NAME",
    help="The claim that gets the volume. By default, that is the one that had it.",
)
@_node_option
@_timeout_option
def adopt(target: ClusterTarget, volume: str, claim: str, node: str, timeout: float) -> None:
    """Give a deleted, forgotten or released built-in VOLUME to a claim.

    If the claim has another volume, its pods are replaced, and that volume is not erased. For a
    deleted volume, a claim that does not exist is created. Any other volume is reserved for it, and
    gets the policy Retain.
    """
    from holdfast.cli.features.volumes import deleted, unclaimed

    async def work(client: Client) -> None:
        if gone := await deleted.find(client, volume, node):
            if gone.namespace_gone and not target.namespace_flag:
                message = f"the namespace {gone.namespace} that had {volume} was deleted"
                raise click.UsageError(f"{message}: name the one that gets it with -n")
            namespace = target.namespace_flag or gone.namespace
            click.echo(await deleted.adopt(client, gone, namespace, claim or gone.claim, timeout))
            return
        found = await unclaimed.find(client, volume, node)
        if not (name := claim or found.origin.claim):
            raise click.UsageError(f"it is unknown which claim had {volume}: name one with --claim")
        namespace = target.namespace_flag or found.origin.namespace or target.namespace
        click.echo(await unclaimed.adopt(client, found, namespace, name, timeout))

    session.run(target, work)


@command.command("discard")
@click.argument("volume", required=False, default="")
@session.flags
@click.option("--all", "everything", is_flag=True, help="Erase the namespace's deleted volumes.")
@shared_flags.all_namespaces
@click.option("--replicated", is_flag=True, help="With --all, erase only those in the pool.")
@_node_option
@_timeout_option
@confirmation.yes_flag
def discard(target: ClusterTarget, volume: str, node: str, timeout: float, **flags: bool) -> None:
    """Erase a deleted, forgotten or released built-in VOLUME for good."""
    from holdfast.api.client import deleted_volumes
    from holdfast.cli.features.volumes import deleted, unclaimed

    if bool(volume) == flags["everything"]:
        raise click.UsageError("name either a VOLUME or --all")
    if volume and (flags["all_namespaces"] or flags["replicated"]):
        raise click.UsageError("--all-namespaces and --replicated need --all")

    def confirm(names: Sequence[str]) -> None:
        question = f"Erase all data in {join_first(names, _NAMED_MAX)} for good?"
        confirmation.confirm(question, yes=flags["yes"], action="delete the data")

    async def work(client: Client) -> None:
        if not volume:
            namespace = "" if flags["all_namespaces"] else target.namespace
            listed = await deleted_volumes.list_all(client, namespace)
            chosen = [each for each in listed if node in ("", each.node)]
            chosen = [each for each in chosen if not (flags["replicated"] and each.node)]
        elif gone := await deleted.find(client, volume, node):
            chosen = [gone]
        else:
            found = await unclaimed.find(client, volume, node)
            confirm([f"{volume} on {found.node}"])
            found = await unclaimed.find(client, volume, found.node)  # A claim may have it by now.
            await unclaimed.discard(client, found, timeout)
            click.echo(f"volume {volume} discarded")
            return
        if not chosen:
            click.echo("No deleted volumes found.", err=True)
            return
        confirm([f"{each.name} ({each.namespace}/{each.claim})" for each in chosen])
        await deleted.discard(client, chosen, timeout)
        click.echo("\n".join(f"volume {each.name} discarded" for each in chosen))

    session.run(target, work)


@command.command("move")
@click.argument("claim", shell_complete=completers.names_of(claims.CLAIMS))
@session.flags
@click.option(
    "--to",
    default="",
    metavar="NODE",
    shell_complete=completers.names_of("nodes"),
    help="The node to move to. By default, the scheduler's rules choose one.",
)
@click.option(
    "--to-class",
    default="",
    metavar="CLASS",
    shell_complete=completers.names_of(claims.CLASSES),
    help="Convert the claim to this storage class: replicated for a built-in volume, or a built-in "
    "class such as standard for a replicated one.",
)
@click.option(
    "--force", is_flag=True, help="Also evict pods that have no controller. They are not recreated."
)
@duration_option(
    "--downtime-limit",
    default="10m",
    show_default=True,
    help="Give up, and start the pods where they were, this long after their eviction.",
)
@duration_option(
    "--deadline",
    default="24h",
    show_default=True,
    help="Give up if the pods could not be evicted within this time.",
)
@click.option("--wait/--no-wait", default=True, help="Show the progress, or return at once.")
def move_claim(target: ClusterTarget, claim: str, **opts: Any) -> None:
    """Move the data of CLAIM to another node or storage class.

    A built-in claim takes the other built-in claims of its pods along. The data is copied while the
    pods run. They are then evicted, within their disruption budgets, and replaced once the last
    changes are copied. The command creates a VolumeMove, which continues if you interrupt it.
    """
    from holdfast.api.features.volumes import volume_moves
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMoveSpec

    prefix, _, name = claim.rpartition("/")
    if prefix not in ("", "pvc", "persistentvolumeclaim", claims.CLAIMS):
        raise click.UsageError(f'"{claim}" is not the name of a claim')
    try:
        spec = VolumeMoveSpec(
            claimName=name,
            targetNode=opts["to"] or None,
            targetStorageClassName=opts["to_class"] or None,
            force=opts["force"] or None,
            activeDeadlineSeconds=math.ceil(min(opts["deadline"], _SECONDS_MAX)),
            downtimeLimitSeconds=math.ceil(min(opts["downtime_limit"], _SECONDS_MAX)),
        )
    except ValueError:
        raise click.UsageError("a name is not valid UTF-8, or a duration is out of range") from None

    async def work(client: Client) -> None:
        await client.get(claims.CLAIMS, name, target.namespace)
        if opts["wait"]:
            await move_and_report(client, target.namespace, spec)
        else:
            _print_created(await volume_moves.start(client, target.namespace, spec))

    session.run(target, work)


@command.command("cancel")
@click.argument("name", shell_complete=completers.names_of(moves.RESOURCE))
@session.connected
async def cancel(client: Client, target: ClusterTarget, name: str) -> None:
    """Cancel the VolumeMove NAME. The data stays where it was, and so do the pods."""
    short_name, patch = name.rpartition("/")[2], b'{"spec": {"cancel": true}}'
    move = await client.patch(moves.RESOURCE, short_name, target.namespace, "merge", patch)
    result = "had already finished" if moves.is_finished(move) else "cancelled"
    click.echo(f"volumemove.holdfast.dev/{short_name} {result}")


def _print_created(move: VolumeMove) -> None:
    click.echo(f"volumemove.holdfast.dev/{move.metadata.name} created")


async def move_and_report(client: Client, namespace: str, spec: VolumeMoveSpec) -> VolumeMove:
    """Create a move, print its progress and return it. Raises ApiError unless it succeeds."""
    from holdfast.api.features.volumes import volume_moves

    created = await volume_moves.start(client, namespace, spec)
    _print_created(created)
    printed = (str(moves.MovePhase.PENDING), "")
    async with StatusLine("waiting for the move to start") as progress:

        def show(move: VolumeMove) -> None:
            nonlocal printed
            status = move.status
            if moves.is_finished(move):
                progress.text("cleaning up")
            elif status.message:
                progress.text(status.message)
                if (current := (status.phase, moves.waiting_message(move))) != printed:
                    printed = current
                    progress.echo(status.message)

        move = await volume_moves.follow(client, created, show)
    click.echo(move.status.message)
    if blocked := moves.waiting_message(move):
        session.warn(f"the move is still {blocked}")
    return move
