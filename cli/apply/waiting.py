"""Waits until applied objects are ready, and shows the progress.

The control node decides what is ready. Only pending objects are asked about again, and all objects
once more at the end, because a Service may have been ready only through the pods of an old
revision.
"""

from __future__ import annotations

import asyncio
import math
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.client import waits
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.output import printer
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.bulk.batching import BulkKey
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

ROUND_S = 0.5
"""How long one request waits, which is the interval between updates of the progress."""
SHOWN_MAX = 10
"""The most pending objects that the terminal shows, and that an error lists."""
EXPLAINED_MAX = 3
"""The most objects for which an error includes the output of `why`."""


class AwaitedObject(NamedTuple):
    """An object to wait for."""

    kind: Kind
    key: BulkKey
    uid: str = ""
    deleted: bool = False
    """Whether to wait until it is gone, rather than ready."""

    def __str__(self) -> str:
        return printer.full_name(self.kind, self.key.name)


Results = dict[AwaitedObject, wire.WaitResult]


async def require_support(client: Client) -> None:
    """Raise ApiError if the cluster cannot wait. Call it before the first write."""
    await client.wait(wire.WaitRequest())


async def wait_until_ready(
    client: Client,
    objects: Sequence[AwaitedObject],
    timeout_s: float | None,
    failures: ErrorCollector,
    *,
    trusts_starts: bool = False,
) -> bool:
    """Return whether all objects became ready. If not, the reasons are printed and counted.

    `trusts_starts` is that of `WaitRequest`.
    """
    clock = asyncio.get_running_loop().time
    started_at = clock()
    deadline = started_at + (math.inf if timeout_s is None else timeout_s)
    asked = everything = list(dict.fromkeys(objects))
    pending: Results = {}
    async with StatusLine("waiting") as progress:
        while True:
            round_s = min(ROUND_S, max(0.0, deadline - clock())) if pending else 0.0
            results = await _ask(
                client, asked, round_s, clock() - started_at, deadline, trusts_starts=trusts_starts
            )
            previous = pending
            pending = {item: r for item, r in results.items() if r.state != wire.WAIT_READY}
            failed = {item: r for item, r in pending.items() if r.state == wire.WAIT_FAILED}
            if failed or (not pending and asked is everything):
                break
            show_pending(progress, previous, pending, len(everything), clock() - started_at)
            if pending and clock() >= deadline:
                break
            asked = list(pending) or everything
    if pending:
        verb = "failed" if failed else f"is not ready after {timeout_s:g} s"
        await report(client, _without_repeats(failed or pending), verb)
        failures.count += 1
    return not pending


async def pending_now(client: Client, objects: Sequence[AwaitedObject], waited_s: float) -> Results:
    """Return the objects that are not ready, for a caller that decides itself when to stop."""
    deadline = asyncio.get_running_loop().time() + ROUND_S
    results = await _ask(client, [*objects], 0.0, waited_s, deadline)
    return {item: result for item, result in results.items() if result.state != wire.WAIT_READY}


async def _ask(
    client: Client,
    objects: list[AwaitedObject],
    round_s: float,
    waited_s: float,
    deadline: float,
    *,
    trusts_starts: bool = False,
) -> Results:
    results: Results = {}
    for start in range(0, len(objects), waits.TARGETS_MAX):
        chunk = objects[start : start + waits.TARGETS_MAX]
        request = wire.WaitRequest(timeout_ms=int(round_s * 1000), waited_ms=int(waited_s * 1000))
        request.trusts_starts = trusts_starts
        for item in chunk:
            request.targets.add(**item.key._asdict(), uid=item.uid, deleted=item.deleted)
        reply = await waits.call_until(client.wait, request, deadline)
        results |= zip(chunk, reply.results, strict=True)
    return results


def _without_repeats(results: Results) -> Results:
    """Leave out each ConfigMap or Secret whose reason only quotes a workload among the results."""
    quotes = {
        (item.key.namespace, f"{item.kind.singular}/{item.key.name}: {result.reason}")
        for item, result in results.items()
    }
    return {item: r for item, r in results.items() if (item.key.namespace, r.reason) not in quotes}


def show_pending(
    progress: StatusLine, previous: Results, pending: Results, total: int, waited_s: float
) -> None:
    """Redraw the terminal's list of pending objects, or else print a line for each change."""
    from holdfast.cli.output import diagnosis

    shown = _without_repeats(pending)
    if sys.stderr.isatty():
        lines = [f"{total - len(pending)} of {total} ready ({waited_s:.0f} s)"]
        lines += [f"  {item}: {r.reason}" for item, r in [*shown.items()][:SHOWN_MAX]]
        lines += [f"  and {len(shown) - SHOWN_MAX} more"] * (len(shown) > SHOWN_MAX)
        progress.text("\n".join(map(diagnosis.sanitize_line, lines)))
        return
    for item in previous:
        if item not in pending:
            click.echo(f"{item} is {'gone' if item.deleted else 'ready'}", err=True)
    for item, result in shown.items():
        if item not in previous or previous[item].reason != result.reason:
            click.echo(diagnosis.sanitize_line(f"waiting for {item}: {result.reason}"), err=True)


async def report(
    client: Client, results: Results, verb: str, name_of: Callable[[AwaitedObject], str] = str
) -> None:
    """Print why objects are not ready, with the logs and hints that `why` has for the first few."""
    from holdfast.cli.output import diagnosis

    for index, (item, result) in enumerate([*results.items()][:SHOWN_MAX]):
        print_error(diagnosis.sanitize_line(f"{name_of(item)} {verb}: {result.reason}"))
        if index >= EXPLAINED_MAX or not result.pod:
            continue
        lines = await diagnosis.explain(
            client, kinds.by_resource("pods"), item.key.namespace, result.pod
        )
        if lines and lines[0].partition(": ")[2] in result.reason:
            del lines[0]
        for line in lines:
            click.echo(line, err=True)
    if len(results) > SHOWN_MAX:
        print_error(f"{len(results) - SHOWN_MAX} more objects are not ready")
