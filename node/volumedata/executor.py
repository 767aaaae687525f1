"""Runs VolumeTasks, and reports their progress to whichever leader follows them.

A task that nobody follows is cancelled after `UNFOLLOWED_S`, so no work continues for a leader that
has given up. Its result is kept for as long.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import shutil
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask, VolumeTaskUpdate
from holdfast.node.extensions import node_hooks
from holdfast.node.volumedata import directories, pause
from holdfast.node.volumedata.context import VolumeContext
from holdfast.node.volumemanager import pvc
from holdfast.system.process.concurrency import wait_for_event

TASKS_MAX = 128
"""The most unfinished tasks on a node."""
UNFOLLOWED_S = 120.0
PROGRESS_EVERY_S = 1.0

log = structlog.get_logger()


@dataclass(slots=True)
class _TaskState:
    """A task that runs, or whose result is kept."""

    progress: VolumeTaskUpdate
    directories: frozenset[str]
    """The built-in volumes and the copies that it reads or fills."""
    relay_password: str = field(default="", repr=False)
    """The password of its repository, if it is a backup or a restore."""
    work: asyncio.Task[VolumeTaskUpdate | ApiError] = field(init=False)
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    followers: int = 0
    expiry: asyncio.TimerHandle | None = None

    async def ends_within(self, seconds: float) -> bool:
        """Wait for the end of the task, and return whether it came in time."""
        await wait_for_event(self.ended, seconds)
        return self.ended.is_set()


class VolumeTaskExecutor:
    """The VolumeTasks of one node."""

    def __init__(self, context: VolumeContext) -> None:
        self.context = context
        self._tasks: dict[str, _TaskState] = {}
        self._recovered = asyncio.Event()
        self._removing: list[str] = []

    @contextlib.contextmanager
    def removing(self, directory: str) -> Iterator[None]:
        """Keep tasks off a built-in volume while it is removed. Raises OSError if one uses it.

        A task could otherwise save half of the volume, or create it again afterwards.
        """
        if any(directory in s.directories and not s.work.done() for s in self._tasks.values()):
            raise OSError(errno.EBUSY, "a backup, a restore or a copy still uses it", directory)
        self._removing.append(directory)
        try:
            yield
        finally:
            self._removing.remove(directory)

    async def run(self) -> None:
        """Clean up after a killed agent, and then let tasks run until cancelled."""
        try:
            stages = await asyncio.to_thread(self._recover)
            self._recovered.set()
            for stage in stages:
                await asyncio.to_thread(shutil.rmtree, stage, ignore_errors=True)
            await asyncio.Event().wait()
        finally:
            await asyncio.gather(*(self._cancel(task_id) for task_id in list(self._tasks)))

    async def serve(
        self,
        request: VolumeTask,
        write: Callable[[wire.Frame], Awaitable[None]],
        read: Callable[[], Awaitable[wire.Frame]],
    ) -> None:
        """Start or cancel a task, and `write` its updates until it ends. Raises ApiError.

        `read` returns the leader's frames, which answer the requests of a backup or a restore.
        """
        last = VolumeTaskUpdate()
        if request.cancel:
            await self._cancel(request.id)
        else:
            earlier = self._tasks.get(request.id)
            if earlier is not None and earlier.relay_password != _relay_password(request):
                await self._cancel(request.id)
            state = self._find_or_start(request)
            link = self.context.repository_links.get(state.relay_password)
            async with link.attached(read, write) if link else contextlib.nullcontext():
                last = await self._follow(request.id, state, write)
        last.done = True
        await write(wire.Frame(data=last.SerializeToString()))

    def _recover(self) -> list[Path]:
        """Resume paused pods and remove credentials. Return the abandoned staging directories."""
        if not self.context.work_dir.exists():
            return []
        for clean_up in node_hooks().volume_cleanups:
            clean_up(self.context.work_dir)
        try:
            pause.resume_all(self.context.work_dir)
        except OSError as error:
            log.warning("paused pods were not resumed", why=str(error))
        return directories.staging_leftovers(pvc.volumes_dir(self.context.data))

    def _find_or_start(self, request: VolumeTask) -> _TaskState:
        if state := self._tasks.get(request.id):
            return state
        if sum(not state.work.done() for state in self._tasks.values()) >= TASKS_MAX:
            message = f'node "{self.context.node}" already has {TASKS_MAX} tasks on volumes'
            raise ApiError(Reason.UNAVAILABLE, message)
        used = _directories_of(request)
        if removed := used.intersection(self._removing):
            message = f'volume {min(removed)} is being removed from node "{self.context.node}"'
            raise ApiError(Reason.UNAVAILABLE, message)
        state = self._tasks[request.id] = _TaskState(
            VolumeTaskUpdate(), used, _relay_password(request)
        )
        state.work = asyncio.create_task(self._perform(request, state.progress))
        state.work.add_done_callback(lambda _: state.ended.set())
        if state.relay_password and (new_relay := node_hooks().task_relay):
            links = self.context.repository_links
            links[state.relay_password] = new_relay()
            state.work.add_done_callback(lambda _: links.pop(state.relay_password))
        return state

    async def _perform(
        self, request: VolumeTask, progress: VolumeTaskUpdate
    ) -> VolumeTaskUpdate | ApiError:
        def report(done: int, total: int) -> None:
            progress.bytes_done, progress.bytes_total = done, total

        node = f'node "{self.context.node}"'
        action = node_hooks().volume_action(request.WhichOneof("action") or "")
        if action is None:
            return ApiError(Reason.NOT_BUILT, f"{node} does not support this request")
        await self._recovered.wait()
        try:
            self.context.work_dir.mkdir(mode=0o700, exist_ok=True)
            return await action(self.context, request, report)
        except ApiError as error:
            return error
        except OSError as error:
            return ApiError(Reason.INTERNAL, f"{node} failed: {error}")
        except Exception:
            log.exception("volume task failed", task=request.id)
            return ApiError(Reason.INTERNAL, f"{node} had an internal error")

    async def _follow(
        self, task_id: str, state: _TaskState, write: Callable[[wire.Frame], Awaitable[None]]
    ) -> VolumeTaskUpdate:
        if state.expiry is not None:
            state.expiry.cancel()
        state.followers += 1
        try:
            while not await state.ends_within(PROGRESS_EVERY_S):
                await write(wire.Frame(data=state.progress.SerializeToString()))
        finally:
            state.followers -= 1
            if not state.followers:
                loop = asyncio.get_running_loop()
                state.expiry = loop.call_later(UNFOLLOWED_S, self._expire, task_id, state)
        if state.work.cancelled():
            self._forget(task_id, state)
            raise ApiError(Reason.UNAVAILABLE, f'node "{self.context.node}" stopped the task')
        if isinstance(result := state.work.result(), ApiError):
            self._forget(task_id, state)
            raise result
        return result

    async def _cancel(self, task_id: str) -> None:
        if state := self._tasks.get(task_id):
            self._expire(task_id, state)
            await state.ended.wait()

    def _expire(self, task_id: str, state: _TaskState) -> None:
        """Cancel a task, and forget it once it has ended, so that it never runs twice at once."""
        if state.work.done():
            self._forget(task_id, state)
        elif not state.work.cancelling():
            state.work.cancel()
            state.work.add_done_callback(lambda _: self._forget(task_id, state))

    def _forget(self, task_id: str, state: _TaskState) -> None:
        if state.expiry is not None:
            state.expiry.cancel()
        if self._tasks.get(task_id) is state:
            del self._tasks[task_id]


def _relay_password(task: VolumeTask) -> str:
    accesses = (task.backup.repository, task.restore.repository)
    return next((access.password for access in accesses if access.relayed), "")


def _directories_of(task: VolumeTask) -> frozenset[str]:
    saved = (volume.location for volume in task.backup.volumes)
    locations = (*saved, task.restore.location, task.copy.source)
    return frozenset((task.copy.target, *(location.directory for location in locations))) - {""}
