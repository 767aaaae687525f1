"""`holdfast rebalance`: move pods to less loaded nodes at a limited rate.

The control node chooses the pods, and this command gives them the label `LEAVING`. A labeled pod's
ReplicaSet creates a replacement and deletes the pod once the replacement is ready. A move therefore
continues if this command is killed. The command removes the label if no replacement becomes ready
in time.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.labels import LEAVING
from holdfast.cli import session
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import last_applied
from holdfast.cli.session import ClusterTarget
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import planning_pb2 as wire

MINUTE_S = 60.0
TIMEOUT_S = 120.0
"""How long a replacement may take to become ready and the old pod to terminate."""
NOTHING = "No move would improve the balance between nodes."
"""The message for a cluster in which no pod needs to move."""
_MOVES_METHOD = "/holdfast.api.rpc.v1.Planning/Moves"

Pod = tuple[str, str]
"""A pod's namespace and name."""


@click.command("rebalance")
@session.flags
@click.option(
    "--plan", is_flag=True, help="Show the planned moves and their effect without moving any pod."
)
@click.option(
    "--per-minute",
    type=click.IntRange(1, 100),
    default=10,
    show_default=True,
    help="Maximum number of pods to move at a time and per minute.",
)
def command(target: ClusterTarget, plan: bool, per_minute: int) -> None:
    """Move pods to less loaded nodes, for example after a node has joined or recovered.

    Each pod is deleted only after its replacement is ready. Only pods of Deployments and
    ReplicaSets that have no local data are moved.
    """
    failures = ErrorCollector()

    async def work(client: Client) -> None:
        if plan:
            _show(await _request_moves(client, 0))
        else:
            await _rebalance(client, per_minute, failures)

    session.run(target, work, "holdfast-rebalance")
    failures.exit_if_failed()


async def _request_moves(client: Client, max_moves: int) -> wire.MovesReply:
    """Request at most `max_moves` planned moves. 0 leaves the number to the control node."""
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    request = wire.MovesRequest(most=max_moves)
    return await session.call(client, _MOVES_METHOD, request, wire.MovesReply, "rebalance")


def _show(reply: wire.MovesReply) -> None:
    from holdfast.api.describe.table import format_table

    if not reply.moves:
        click.echo(NOTHING)
        return
    rows = [[move.namespace, move.pod, move.source, move.target] for move in reply.moves]
    click.echo("\n".join(format_table(["NAMESPACE", "POD", "FROM", "TO"], rows)))
    # FULL NOW and FULL THEN are each node's load before and after the planned moves.
    usage_rows = [[node.name, f"{node.before}%", f"{node.after}%"] for node in reply.nodes]
    click.echo("\n" + "\n".join(format_table(["NODE", "FULL NOW", "FULL THEN"], usage_rows)))


async def _rebalance(client: Client, per_minute: int, failures: ErrorCollector) -> None:
    """Move one batch of pods per minute, planning each batch afresh, until no move is left."""
    clock = asyncio.get_running_loop().time
    moved_count, next_batch_at = 0, clock()
    while not failures.count and (await _request_moves(client, per_minute)).moves:
        await asyncio.sleep(next_batch_at - clock())
        next_batch_at = clock() + MINUTE_S
        pending = {
            (move.namespace, move.pod): move
            for move in (await _request_moves(client, per_minute)).moves
        }
        moved_count += len(pending)
        try:
            async with concurrency.timeout(TIMEOUT_S):
                await _move_batch(client, pending)
        except TimeoutError:
            for namespace, name in pending:
                text = f"no replacement for {namespace}/{name} became ready, so it was not moved"
                failures.record(ApiError(Reason.TIMEOUT, text))
        finally:
            await _cancel_moves(client, pending)
        moved_count -= len(pending)
    click.echo(f"{moved_count} pods moved." if moved_count else NOTHING)


async def _move_batch(client: Client, pending: dict[Pod, wire.Move]) -> None:
    """Label pods for replacement and wait until they are deleted, removing each from `pending`."""
    from holdfast.api.client.events import EventType

    watch = client.watch("pods", labels=f"{LEAVING}=true")
    labelled = False
    async for batch in watch:
        if not labelled:  # The watch is established, so no later event is missed.
            labelled = True
            for namespace, name in [*pending]:
                await _label(client, (namespace, name), "true")
        for event in batch:
            if event.type is not EventType.DELETED:
                continue
            meta = event.object.metadata
            move = pending.pop((meta.namespace, meta.name), None)
            if move is not None:
                click.echo(f"pod/{move.pod} moved from {move.source}")
        if not pending:
            return


async def _cancel_moves(client: Client, pending: dict[Pod, wire.Move]) -> None:
    """Remove the label from the pods that were not replaced."""
    for pod in pending:
        with contextlib.suppress(ApiError):  # The pod may have been deleted meanwhile.
            await _label(client, pod, None)


async def _label(client: Client, pod: Pod, value: str | None) -> None:
    """Set the pod's `LEAVING` label to `value`, or remove it if `value` is None."""
    patch = {"metadata": {"labels": {LEAVING: value}}}
    await client.patch("pods", pod[1], pod[0], "merge", last_applied.to_bytes(patch))
