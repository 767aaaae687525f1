"""`holdfast storage`: manage the pool of disks that holds replicated volumes."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import disks, pools
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.group("storage")
def command() -> None:
    """Manage the disks of replicated volumes."""


@command.command()
@session.connected
@click.argument("given", metavar="[NODE=DISK]...", nargs=-1)
@click.option("--size", "--device", "each", help="Use this on every node.")
@click.option("--wait/--no-wait", default=True, help="Wait until the pool is healthy.")
@duration_option("--timeout", default="15m", help="Stop waiting after this time, and fail.")
async def enable(
    client: Client, _target: ClusterTarget, given: list[str], each: str, wait: bool, timeout: float
) -> None:
    """Turn replicated volumes on."""
    if each:
        given = [f"{node.metadata.name}={each}" for node in (await client.list("nodes")).objects]
    pool = StoragePool()
    pool.metadata.name = pools.NAME
    try:
        disks.ensure(pool, [disks.parse(text) for text in given])
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not (existing := (await client.list(pools.RESOURCE)).objects):
        await client.create(pools.RESOURCE, pool)
    click.echo(f"storagepool/{pools.NAME} {'unchanged' if existing else 'created'}")
    deadline = time.monotonic() + timeout
    while wait and pool.status.phase != pools.PoolPhase.HEALTHY:
        if time.monotonic() > deadline:
            raise ApiError(Reason.TIMEOUT, f"the pool is not healthy: {pool.status}")
        await asyncio.sleep(0.5)
        pool = await client.get(pools.RESOURCE, pools.NAME)


@command.command()
@session.connected
async def status(client: Client, _target: ClusterTarget) -> None:
    """Show the state of the pool."""
    click.echo((await client.get(pools.RESOURCE, pools.NAME)).status)
