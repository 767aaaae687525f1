"""Start, stop and wait for tasks.

Where the error of a background task should end its owner, use `asyncio.TaskGroup` instead.
On Python 3.11.2 and older, `asyncio.timeout` has a bug (see `_Timeout`), so use `timeout` instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from types import TracebackType
from typing import Any, Self, TypeVar

Result = TypeVar("Result")

if sys.version_info < (3, 11, 3):

    class _Timeout(asyncio.Timeout):  # type: ignore[misc]  # final only in the stubs
        """A timeout that also raises TimeoutError in a task that was cancelled before it began.

        Debian 12's Python raises CancelledError there (CPython issue 102780), which skips the rest
        of the task's cleanup. Every program shuts down in such a task.
        """

        async def __aenter__(self) -> Self:
            task = asyncio.current_task()
            self._earlier_cancellations = task.cancelling() if task else 0
            await super().__aenter__()
            return self

        async def __aexit__(
            self,
            kind: type[BaseException] | None,
            error: BaseException | None,
            traceback: TracebackType | None,
        ) -> None:
            await super().__aexit__(kind, error, traceback)
            if kind is asyncio.CancelledError and self.expired():
                task = asyncio.current_task()
                if task and task.cancelling() <= self._earlier_cancellations:
                    raise TimeoutError from error

else:
    _Timeout = asyncio.Timeout  # type: ignore[misc, assignment]


def timeout_at(when: float | None) -> asyncio.Timeout:
    """Return a corrected `asyncio.timeout_at`."""
    return _Timeout(when)


def timeout(delay_s: float | None) -> asyncio.Timeout:
    """Return a corrected `asyncio.timeout`."""
    return _Timeout(None if delay_s is None else asyncio.get_running_loop().time() + delay_s)


if sys.version_info >= (3, 14):

    def shield(work: Awaitable[Result]) -> asyncio.Future[Result]:
        """Like `asyncio.shield`, but log no traceback if the work fails after a caller left.

        Such errors are routine here, and the work's other callers or its owner handle them.
        """
        inner = asyncio.ensure_future(work)
        if inner.done():
            return inner
        outer = inner.get_loop().create_future()

        def copy_outcome(_: object) -> None:
            if inner.cancelled() or outer.done():
                outer.cancel()
            elif (error := inner.exception()) is not None:
                outer.set_exception(error)
            else:
                outer.set_result(inner.result())

        inner.add_done_callback(copy_outcome)
        outer.add_done_callback(lambda _: inner.remove_done_callback(copy_outcome))
        return outer

else:
    shield = asyncio.shield  # noqa: TID251


async def uninterrupted(work: Awaitable[Result], stop: Callable[[], None] = lambda: None) -> Result:
    """Await `work`. If cancelled, call `stop`, and raise CancelledError once the work has ended."""
    task = asyncio.ensure_future(work)
    try:
        return await shield(task)
    except asyncio.CancelledError:
        stop()
        while not task.done():
            with contextlib.suppress(asyncio.CancelledError):
                await shield(asyncio.gather(task, return_exceptions=True))
        raise


async def cancel_and_wait(*tasks: asyncio.Future[Any]) -> None:
    """Cancel the tasks in order, and wait until all have ended. Their errors are discarded."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


@contextlib.asynccontextmanager
async def in_background(work: Coroutine[Any, Any, Result]) -> AsyncIterator[asyncio.Task[Result]]:
    """Run `work` until the block ends. Its error is discarded, unless the block awaits the task."""
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        await cancel_and_wait(task)


async def read_ahead(items: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
    """Yield each item while the next one is being made. The caller must close the generator."""
    coming = asyncio.ensure_future(anext(items, None))
    try:
        while (item := await coming) is not None:
            coming = asyncio.ensure_future(anext(items, None))
            yield item
    finally:
        await cancel_and_wait(coming)


async def wait_for_event(event: asyncio.Event, timeout_s: float | None = None) -> None:
    """Return when the event is set, or after `timeout_s`."""
    with contextlib.suppress(TimeoutError):
        async with timeout(timeout_s):
            await event.wait()


async def run_until_signal(program: Coroutine[Any, Any, None]) -> None:
    """Run a program's main coroutine. SIGTERM and SIGINT cancel it, which is a normal end."""
    task = asyncio.create_task(program)
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, task.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await task


class TaskSet:
    """Holds tasks until they end, because the event loop keeps only weak references to them.

    They are in the order of their starts, so that simulations are repeatable.
    """

    __slots__ = ("_tasks",)

    def __init__(self) -> None:
        self._tasks: dict[asyncio.Task[Any], None] = {}

    def spawn(self, work: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        """Run `work` as a task of this set."""
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def __iter__(self) -> Iterator[asyncio.Task[Any]]:
        return iter(self._tasks)

    def __len__(self) -> int:
        return len(self._tasks)
