"""Runs a backup or restore task on a node whose restic goes through the leader."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn
from weakref import WeakValueDictionary

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restic import failures, framing, layout, process
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1.repository_relay_pb2 import RelayOrder, RelayOutput
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess, VolumeTask, VolumeTaskUpdate
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.sessions.volume_tasks import OnProgress, VolumeTaskCaller

RELAYS_MAX = 8
NODE_RELAYS_MAX = 2
"""The most relay processes for one node, so that it cannot take them all."""
PASSWORDS_MAX = 100
DERIVED_KEYS_MAX = 1000
"""The most keys that are kept for one password."""
CANCEL_S = 15.0
OnOutput = Callable[[RelayOutput], Awaitable[None]]


class RelayedTransfers:
    """The relayed tasks of one control node. `work_dir` is restic's."""

    def __init__(
        self, caller: VolumeTaskCaller, work_dir: Path, random_bytes: Callable[[int], bytes]
    ) -> None:
        self._random_bytes = random_bytes
        self._caller = caller
        self._work_dir = work_dir
        self._slots = asyncio.Semaphore(RELAYS_MAX)
        self._node_slots: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        self._derived_keys: dict[str, dict[str, bytes]] = {}
        """What the relay processes have derived from each password."""

    async def run(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> VolumeTaskUpdate:
        """See `VolumeAgents.run`. The node does not get the credentials in `task`."""
        try:
            return await self._attempt(node, task, on_progress)
        except ResticError as error:
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(CANCEL_S):
                    await self._caller.cancel(node, task.id)
            raise error.to_api_error() from None

    async def _attempt(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None
    ) -> VolumeTaskUpdate:
        order = RelayOrder(task=task, node_password=_node_password(node, task, self._random_bytes))
        access, saved = layout.task_access(task), list[RelayOutput.Saved]()

        async def serve(
            read: Callable[[], Awaitable[bytes]], write: Callable[[bytes], Awaitable[None]]
        ) -> None:
            async def on_output(output: RelayOutput) -> None:
                if output.HasField("saved"):
                    saved.append(output.saved)
                elif output.HasField("frame"):
                    await write(output.frame)
                elif len(self._derived_keys) < PASSWORDS_MAX:
                    known = self._derived_keys.setdefault(access.password, {})
                    if len(known) < DERIVED_KEYS_MAX:
                        known.update(output.derived.keys)

            first = await read()  # A task that waits for its turn on the node takes no slot.
            node_slots = self._node_slots.setdefault(node, asyncio.Semaphore(NODE_RELAYS_MAX))
            async with node_slots, self._slots:
                order.derived_keys.update(self._derived_keys.get(access.password, {}))
                try:
                    await run_relay(order, self._work_dir, _requests(first, read), on_output)
                except ResticError as error:
                    if error.cause is not ResticCause.LOCKED:
                        raise
                # The lock may be stale. The node still waits for the reply to its first request.
                await Restic(access, self._work_dir).unlock()
                await run_relay(order, self._work_dir, _requests(first, read), on_output)

        sent = copy_of(task)
        relayed = RepositoryAccess(password=order.node_password, relayed=True)
        layout.task_access(sent).CopyFrom(relayed)
        update = await self._caller.run(node, sent, on_progress, serve)
        _resolve_snapshots(node, task, update, saved)
        return update


async def _requests(first: bytes, read: Callable[[], Awaitable[bytes]]) -> AsyncIterator[bytes]:
    yield first
    while True:
        yield await read()


def _node_password(node: str, task: VolumeTask, random_bytes: Callable[[int], bytes]) -> str:
    """Return the password for a task. The node starts the task again if its password changes.

    A backup must start again with each relay process, which alone knows what the node has sent.
    """
    if task.HasField("backup"):
        return random_bytes(32).hex()
    subject = f"{node} {task.id} {task.restore.snapshot}"
    return layout.task_password(task.restore.repository, subject)


def _resolve_snapshots(
    node: str, task: VolumeTask, update: VolumeTaskUpdate, saved: Sequence[RelayOutput.Saved]
) -> None:
    """Put the real snapshots into a node's results. Raises ApiError if it has not saved one."""
    for volume, result in zip(task.backup.volumes, update.backups, strict=False):
        claim = volume.location.claim
        snapshots = {item.alias: item for item in saved if item.claim == claim}
        if result.snapshot not in snapshots:
            message = f'node "{node}" reported a snapshot of claim "{claim}" that it has not saved'
            raise ApiError(Reason.INTERNAL, message)
        result.snapshot = snapshots[result.snapshot].id
        base = snapshots.get(result.base_snapshot)
        result.base_snapshot = base.id if base else ""
        result.added_bytes = sum(item.added_bytes for item in snapshots.values())


async def run_relay(
    order: RelayOrder, work_dir: Path, requests: AsyncIterable[bytes], on_output: OnOutput
) -> NoReturn:
    """Serve the bytes of a node's requests until cancelled. Raises ResticError."""
    access, python = layout.task_access(order.task), Path(sys.executable)
    async with contextlib.AsyncExitStack() as cleanup:
        try:
            run_dir = cleanup.enter_context(process.private_directory(work_dir))
            process.write_credentials(access, run_dir)
            child = await asyncio.create_subprocess_exec(
                python.parent.resolve() / python.name,
                "-Pm",
                "holdfast.control.features.backups.relay",
                cwd=run_dir,
                env=process.inherited_environment("PYTHONPATH", "LD_LIBRARY_PATH"),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                start_new_session=True,
            )
        except OSError as error:
            message = f"cannot start a relay process in {work_dir}: {error.strerror or error}"
            raise ResticError(ResticCause.OTHER, message) from None
        assert child.stdin is not None and child.stdout is not None
        child.stdin.write(framing.encode(order))
        feeding = asyncio.create_task(_feed(child.stdin, requests))
        cleanup.push_async_callback(_stop, child, feeding)
        while output := await _read_output(child.stdout):
            if output.HasField("failure"):
                raise ResticError(ResticCause(output.failure.cause), output.failure.message)
            await on_output(output)
    detail = "the leader's relay process ended, perhaps for lack of memory"
    raise failures.describe(ResticCause.OTHER, access.url, detail)


async def _feed(stdin: asyncio.StreamWriter, requests: AsyncIterable[bytes]) -> None:
    async for data in requests:
        stdin.write(data)
        await stdin.drain()


async def _read_output(stdout: asyncio.StreamReader) -> RelayOutput | None:
    try:
        length = framing.length_of(await stdout.readexactly(framing.PREFIX_BYTES))
        return RelayOutput.FromString(await stdout.readexactly(length))
    except (asyncio.IncompleteReadError, ConnectionError):
        return None


async def _stop(child: asyncio.subprocess.Process, feeding: asyncio.Task[None]) -> None:
    """End the process, after giving it time to remove its lock."""
    assert child.stdin is not None and child.stdout is not None
    feeding.cancel()
    child.stdin.close()
    try:
        await asyncio.gather(feeding, return_exceptions=True)  # It fails if the process has ended.
        with contextlib.suppress(TimeoutError, ConnectionError):
            async with concurrency.timeout(process.STOP_S):
                while await child.stdout.read(framing.FRAME_BYTES_MAX):
                    pass
                await child.wait()
    finally:
        if child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                child.kill()
