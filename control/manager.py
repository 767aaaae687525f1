"""Start, supervise and stop the components of a control node, like controller-runtime's manager.

`control.main` adds the components, including those that features give to `cluster.manager`. Those
that run on every control node start in the order in which they are added and stop in reverse order.
Those that need leadership run once in each term that this control node leads. If any component
fails, the control node exits: without its scheduler, for example, it would only look healthy.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from holdfast.control.taskgroup import run_together
from holdfast.system.process.concurrency import cancel_and_wait

Hook = Callable[[], object]
"""A plain function or a coroutine function."""


@dataclass(frozen=True)
class Component:
    """One part of a control node and its lifecycle. Each hook is optional."""

    name: str
    start: Hook | None = None
    """Called at startup, and completes before the next component starts.

    If it returns a function, such as one that closes a listening socket, that function is called at
    shutdown.
    """
    run: Callable[[int], Coroutine[Any, Any, None]] | None = None
    """Runs until it is cancelled; returning counts as a failure. The argument is the leader's term,
    or 0 if the component does not need leadership."""
    stop: Hook | None = None
    """Called at shutdown, after `run` has been cancelled. A component that needs leadership has no
    `stop`: it cleans up when `run` is cancelled."""
    needs_leadership: bool = False
    """Whether `start` and `run` are called in each term that this control node leads, instead of
    once for the life of the process."""

    def __post_init__(self) -> None:
        assert not (self.needs_leadership and self.stop), f"{self.name} must clean up in `run`"


class ComponentManager:
    """Runs components until `shutdown` is closed.

    A component that fails to stop does not keep the others from stopping.
    """

    def __init__(self, shutdown: contextlib.AsyncExitStack) -> None:
        self._shutdown = shutdown
        self._leader_components: list[Component] = []
        self._has_led = False
        self._led_or_failed = asyncio.Event()
        self._failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def add(self, *components: Component) -> None:
        """Start the components in order, or keep them for `lead` if they need leadership.

        Raises what a component's `start` raises.
        """
        for component in components:
            if component.needs_leadership:
                assert not self._has_led, f"add {component.name} before leader election"
                self._leader_components.append(component)
            else:
                await self._start(component)

    async def lead(self, term: int) -> None:
        """Run the components that need leadership until cancelled. Raises what one of them raises.

        Every `start` completes before the first `run` is called.
        """
        self._has_led = True
        for component in self._leader_components:
            await _call(component.start)
        running = [runnable.run(term) for runnable in self._leader_components if runnable.run]
        self._led_or_failed.set()
        await run_together(*running)

    async def wait_until_leading(self) -> None:
        """Wait until the leader's components first run. Raises the error of a failed component."""
        await self._led_or_failed.wait()
        if self._failure.done():
            await self._failure

    async def wait_for_failure(self) -> None:
        """Wait until a component fails, and raise its error."""
        await self._failure

    async def _start(self, component: Component) -> None:
        start_result = await _call(component.start)
        for stop in (start_result, component.stop):
            if callable(stop):
                self._shutdown.push_async_callback(_call, stop)
        if component.run is not None:
            task = asyncio.create_task(component.run(0), name=component.name)
            task.add_done_callback(self._task_ended)
            self._shutdown.push_async_callback(cancel_and_wait, task)

    def _task_ended(self, task: asyncio.Task[None]) -> None:
        if task.cancelled() or self._failure.done():
            return
        error = task.exception() or RuntimeError(f"{task.get_name()} stopped unexpectedly")
        self._failure.set_exception(error)
        self._led_or_failed.set()


async def _call(hook: Hook | None) -> object:
    result = None if hook is None else hook()
    return await result if inspect.isawaitable(result) else result
