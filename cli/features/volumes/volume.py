"""`holdfast volume`: list built-in and replicated volumes, and move their data."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.features.volumes import moves
from holdfast.api.objects.storage import claims
from holdfast.cli import completers, session
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove, VolumeMoveSpec

_SECONDS_MAX = 2**31 - 1


@click.group("volume")
def command() -> None:
    """List built-in and replicated volumes, and move them between nodes and classes."""


@command.command("list")
@session.connected
async def list_volumes(client: Client, target: ClusterTarget) -> None:
    """List the built-in and replicated volumes, and whether their size is enforced.

    With -n, it lists only those of that namespace's claims.
    """
    from holdfast.api.kinds.columns.storage import node_of
    from holdfast.api.objects.storage import matching, replicated, size_limits

    rows = sorted(
        (
            volume.spec.claimRef.namespace or "<none>",
            volume.spec.claimRef.name or "<none>",
            "<replicated>" if replicated.is_replicated(volume) else node_of(volume),
            size.string if (size := volume.spec.capacity.get(matching.STORAGE)) else "",
            "enforced" if replicated.is_replicated(volume) else size_limits.explanation(volume),
        )
        for volume in (await client.list(claims.VOLUMES)).objects
        if claims.is_builtin(volume) or replicated.is_replicated(volume)
        if target.namespace_flag in (None, volume.spec.claimRef.namespace)
    )
    if not rows:
        click.echo("No built-in or replicated volumes found.", err=True)
        return
    table = [("NAMESPACE", "CLAIM", "NODE", "SIZE", "LIMIT"), *rows]
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    for row in table:
        click.echo("   ".join(map(str.ljust, row, widths)).rstrip())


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
