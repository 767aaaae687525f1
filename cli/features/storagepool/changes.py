"""Makes one change of the pool for a `storage` command, and prints its progress."""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

import click
import orjson

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.storagepool import client as pool_client
from holdfast.api.features.storagepool import describe, disks, disruption, pools, progress
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, StoragePool
from holdfast.cli import confirmation, session
from holdfast.system.text.escapes import printable
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client

QUIET_S = 3.0
"""The least time between two reports of progress."""
RECHECK_S = 15.0
"""How long a node gets to look again at a disk that it had rejected before the command began."""
SUBJECT = f"storagepool/{replicated.POOL_NAME}"


def confirm(consequence: str, *, yes: bool) -> None:
    """Print what a command is about to do, and end it unless the user agrees."""
    click.echo(consequence)
    confirmation.confirm("Continue?", yes=yes, action="go ahead")


class PoolChange:
    """One run of a command. Its methods raise ApiError."""

    def __init__(self, client: Client, *, wait: bool, timeout: float) -> None:
        self._client = client
        self._waits = wait
        self._timeout_s = timeout or math.inf
        self._started_at = time.monotonic()

    async def enable(self, wanted: Sequence[PoolDisk]) -> None:
        """Create the pool, or give it the disks that it lacks."""
        if await pool_client.find_pool(self._client):
            old, new = await pool_client.edit_pool(self._client, lambda p: disks.ensure(p, wanted))
        else:
            old, new = StoragePool(), StoragePool()
            new.metadata.name = replicated.POOL_NAME
            disks.ensure(new, wanted)
            new = await self._client.create(replicated.POOLS, new)
        for disk in disks.lacking(new, wanted):
            session.warn(
                f"{disk.node} keeps its disks, and gets no {disks.source(disk)}: use `holdfast "
                "storage add` or `replace` to change them"
            )
        await self._follow(old, new, wanted, removes=False)
        if self._waits and old.status.phase not in disruption.IN_SERVICE:
            await self.wait(self._missing_class)
            click.echo(f"claims can now use `storageClassName: {replicated.CLASS}`")

    async def edit(
        self,
        edit: Callable[[StoragePool], None],
        wanted: Sequence[PoolDisk] = (),
        *,
        removes: bool = False,
    ) -> None:
        """Change the spec, and wait for the new and the wanted disks, and perhaps for removals."""
        old, new = await pool_client.edit_pool(self._client, edit)
        await self._follow(old, new, wanted, removes=removes)

    async def declare_lost(self, pool: StoragePool, *, yes: bool) -> None:
        """Let `disable` delete a pool that does not work, with all its volumes."""
        if not (disruption.may_be_lost(pool) or pool.metadata.HasField("deletionTimestamp")):
            message = f"the pool is not lost: {progress.data_state(pool)}. Leave out --lost"
            raise ApiError(Reason.CONFLICT, message)
        volumes = filter(
            replicated.is_replicated, (await self._client.list(claims.VOLUMES)).objects
        )
        names = sorted(f"{v.spec.claimRef.namespace}/{v.spec.claimRef.name}" for v in volumes)
        text = "This erases the pool's disks, with all replicated volumes and snapshots, for good."
        if names:
            text += f"\nThese claims lose their data and their pods: {join_first(names, 20)}"
        confirm(text, yes=yes)
        await self._annotate_as_lost(pool.metadata.uid)

    async def prepare_deletion(self, pool: StoragePool) -> None:
        """Withdraw an interrupted declaration of loss, and wait until the contents are known."""

        async def pending() -> list[str]:
            current = await pool_client.get_pool(self._client)
            message = current.status.inventoryMessage
            return [message] if message and not disruption.may_be_lost(current) else []

        if not pool.metadata.HasField("deletionTimestamp"):
            if disruption.is_declared_lost(pool):
                await self._annotate_as_lost(None)
            await self.wait(pending)

    async def _annotate_as_lost(self, uid: str | None) -> None:
        patch = orjson.dumps({"metadata": {"annotations": {pools.DECLARED_LOST: uid}}})
        await self._client.patch(replicated.POOLS, replicated.POOL_NAME, "", "merge", patch)

    async def disable(self, uid: str) -> None:
        """Delete the pool."""

        async def pending() -> list[str]:
            pool = await pool_client.find_pool(self._client)
            if pool is None or pool.metadata.uid != uid:
                return []
            return [progress.of_deletion(pool)]

        await self._client.delete(replicated.POOLS, replicated.POOL_NAME, uid=uid)
        click.echo(f"{SUBJECT} deleted")
        if self._waits:
            await self.wait(pending)
            click.echo("replicated volumes are off")

    async def _follow(
        self, old: StoragePool, new: StoragePool, wanted: Sequence[PoolDisk], *, removes: bool
    ) -> None:
        outcome = "unchanged" if old.spec == new.spec else "configured"
        click.echo(f"{SUBJECT} {outcome if old.metadata.uid else 'created'}")
        added = {disk.name: disk for disk in new.spec.disks if disk not in old.spec.disks}
        for disk in added.values():
            click.echo(f"  adding {disks.title(disk)}")
        for disk in old.spec.disks:
            if disk not in new.spec.disks:
                click.echo(f"  removing {disks.title(disk)}")
        if not self._waits:
            return
        awaited = {*added, *disks.unformatted(new, wanted)}

        async def pending() -> list[str]:
            pool = await pool_client.get_pool(self._client)
            if pool.status.observedGeneration < new.metadata.generation:
                return ["the leader has not seen the change yet"]
            is_rechecked = time.monotonic() > self._started_at + RECHECK_S
            for item in progress.rejected(pool):
                if item.disk.name in (awaited if is_rechecked else added):
                    command = disruption.freeing_command(pool, item.disk.name)
                    hint = f"{progress.REJECTION_HINT.capitalize()} with `{command}`"
                    raise ApiError(Reason.CONFLICT, f"{progress.disk_state(item)}. {hint}")
            waits = [*progress.of_creation(pool)] or [*progress.of_additions(pool, awaited)]
            return waits or ([*progress.of_removals(pool)] if removes else [])

        await self.wait(pending)
        pool = await pool_client.get_pool(self._client)
        state = f"{progress.data_state(pool)}; {describe.space_text(pool)}"
        click.echo(f"the pool is {pool.status.phase.lower()}: {state}")

    async def _missing_class(self) -> list[str]:
        with tolerating(Reason.NOT_FOUND):
            with tolerating(Reason.FORBIDDEN):
                await self._client.get(claims.CLASSES, replicated.CLASS)
            return []
        return ["the storage class does not exist yet"]

    async def wait(self, pending: Callable[[], Awaitable[list[str]]]) -> None:
        """Print what is pending until nothing is."""
        shown: list[str] = []
        shown_at = time.monotonic()

        async def report() -> list[str]:
            nonlocal shown, shown_at
            waits = [*dict.fromkeys(await pending())]
            if time.monotonic() >= shown_at + QUIET_S:
                for text in waits:
                    if text not in shown:
                        click.echo(f"waiting: {printable(text)}")
                shown, shown_at = waits, time.monotonic()
            return waits

        await pool_client.wait_for(report, self._timeout_s)
