"""Keeps one task for each object, for the work that takes too long for a reconcile.

A controller decides and writes. What it cannot do at once, such as copying a volume or following
another cluster, runs in a task that its owner starts and stops here as the objects change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import TypeVar

import structlog

from holdfast.system.process.concurrency import cancel_and_wait

TaskKey = TypeVar("TaskKey")
TaskState = TypeVar("TaskState")

log = structlog.get_logger()


class TaskDispatcher(Mapping[TaskKey, TaskState]):
    """Maps keys to states, and runs `work(state)` once for each of them in a task of `group`.

    A key stays after its work has ended, so the work is not repeated until the key is stopped. An
    error of the work ends the group, unless `contains_errors` is set: then it is only logged.
    """

    def __init__(
        self,
        group: asyncio.TaskGroup,
        work: Callable[[TaskState], Awaitable[None]],
        *,
        contains_errors: bool = False,
    ) -> None:
        self._group = group
        self._work = work
        self._contains_errors = contains_errors
        self._started: dict[TaskKey, tuple[TaskState, asyncio.Task[None]]] = {}

    def start(self, key: TaskKey, state: TaskState) -> None:
        """Start the work for a key, unless the key is present."""
        if key not in self._started:
            self._started[key] = state, self._group.create_task(self._run(key, state))

    def stop(self, key: TaskKey) -> bool:
        """Remove a key and cancel its work, without waiting. Return whether that was unfinished."""
        return self._started.pop(key)[1].cancel()

    async def stop_and_wait(self, *keys: TaskKey) -> None:
        """Stop keys, and wait until their work has ended, so that a successor cannot overlap it."""
        await cancel_and_wait(*(self._started.pop(key)[1] for key in keys))

    def sync(self, wanted: Mapping[TaskKey, TaskState]) -> None:
        """Stop the keys that are not wanted, and start the missing ones."""
        for key in [key for key in self if key not in wanted]:
            self.stop(key)
        for key, state in wanted.items():
            self.start(key, state)

    async def _run(self, key: TaskKey, state: TaskState) -> None:
        try:
            await self._work(state)
        except Exception:
            if not self._contains_errors:
                raise
            log.exception("task failed", key=key)

    def __getitem__(self, key: TaskKey) -> TaskState:
        return self._started[key][0]

    def __iter__(self) -> Iterator[TaskKey]:
        return iter(self._started)

    def __len__(self) -> int:
        return len(self._started)
