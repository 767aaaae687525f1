"""`holdfast storage usage`: show who uses the pool's space."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import pools
from holdfast.api.kinds import cells
from holdfast.api.objects.storage.replicated import SHARED_PREFIX
from holdfast.api.rpc.v1.storage_reports_pb2 import (
    PoolUsageReply,
    PoolUsageRequest,
    PoolVolumeUsage,
)
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.escapes import printable
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.client import Client

POLL_S = 1.0
RECENT_S = 60.0
_COLUMNS = ("SIZE", "SNAPSHOTS", "USED")


@click.command("usage")
@session.connected
@duration_option("--timeout", default="15m", help="Stop waiting after this time. 0 means never.")
@reports.flag
async def command(client: Client, target: ClusterTarget, timeout: float, as_json: bool) -> None:
    """Measure the space that each namespace and claim takes in the pool.

    With -n, it shows only that namespace. USED is one copy of the data, including snapshots. A +
    means that there is more, because the snapshots of shared volumes cannot be measured.
    """
    request = PoolUsageRequest(namespace=target.namespace_flag or "")
    path, deadline = f"/{pools.SERVICE}/GetUsage", time.monotonic() + timeout
    while (reply := await client.unary(path, request, PoolUsageReply.FromString)).measuring:
        if timeout and time.monotonic() >= deadline:
            message = f"the volumes are still being measured after {timeout:g} s: try again later"
            raise ApiError(Reason.TIMEOUT, message)
        await asyncio.sleep(POLL_S)
    if as_json:
        reports.print_items([*map(reports.of_message, reply.volumes)])
    else:
        click.echo(
            "\n".join(tables(reply.volumes)) if reply.volumes else "No replicated volumes found."
        )
    if reply.age_s > RECENT_S:
        session.warn(f"this was measured {cells.duration(reply.age_s)} ago")
    if reply.error:
        message = f"some volumes could not be measured: {printable(reply.error)}"
        raise ApiError(Reason.CONFLICT, message)


def tables(volumes: Sequence[PoolVolumeUsage]) -> list[str]:
    """Return the lines of a table of namespaces, the largest first, and of one of claims."""
    groups: dict[str, list[PoolVolumeUsage]] = {}
    for volume in volumes:
        groups.setdefault(volume.namespace or cells.NONE, []).append(volume)
    names = sorted(groups, key=lambda name: -sum(volume.used_bytes for volume in groups[name]))
    totals = [(name, *_sums(groups[name])) for name in names]
    rows = [(name, v.claim or v.volume_id, *_sums([v])) for name in names for v in groups[name]]
    return [
        *format_table(("NAMESPACE", *_COLUMNS), totals),
        "",
        *format_table(("NAMESPACE", "CLAIM", *_COLUMNS), rows),
    ]


def _sums(volumes: Sequence[PoolVolumeUsage]) -> tuple[str, str, str]:
    known = [volume.used_bytes for volume in volumes if volume.HasField("used_bytes")]
    has_more = len(known) < len(volumes) or any(
        volume.snapshots and volume.volume_id.startswith(SHARED_PREFIX) for volume in volumes
    )
    size = sum(volume.size_bytes for volume in volumes)
    return (
        size_text(size) if size else "-",
        str(sum(volume.snapshots for volume in volumes)),
        size_text(sum(known)) + "+" * has_more if known else cells.UNKNOWN,
    )
