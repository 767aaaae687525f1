"""Derive runtime events from CRI's listings, as the kubelet's generic PLEG does.

This serves runtimes without containerd's event stream. CRI's GetContainerEvents is no substitute,
because it is optional, and CRI-O has it turned off by default.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator

from holdfast.runtime.interface import (
    ContainerRuntimeError,
    ContainerState,
    Runtime,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeEventKind,
)
from holdfast.system.process.concurrency import wait_for_event

INTERVAL_S = 1.0
FIRST_INTERVAL_S = 0.1
"""The interval after a start. It then doubles, so a short init container holds up little."""
_KILLED = 137


class EventPoller:
    """Compares each listing of a runtime with the previous one."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._ready_sandboxes: set[str] = set()
        self._states: dict[str, ContainerState] = {}

    async def events(self, started: asyncio.Event) -> AsyncIterator[RuntimeEvent]:
        """Yield events until the runtime fails. Set `started` after starting a container."""
        interval_s = FIRST_INTERVAL_S
        while True:
            for event in await self.poll():
                yield event
            await asyncio.sleep(FIRST_INTERVAL_S)
            await wait_for_event(started, interval_s - FIRST_INTERVAL_S)
            interval_s = FIRST_INTERVAL_S if started.is_set() else min(2 * interval_s, INTERVAL_S)
            started.clear()

    async def poll(self) -> list[RuntimeEvent]:
        """Return what has happened since the previous call, in order.

        The first call reports the past too, so nothing is lost between it and the caller's own
        listing. Only a sandbox that was seen ready can exit, because a runtime may list one as not
        ready while it creates it.
        """
        listed = await self._runtime.list_sandboxes()
        ready = {sandbox.id: sandbox.created_at for sandbox in listed if sandbox.ready}
        events = [
            RuntimeEvent(RuntimeEventKind.STARTED, sandbox_id, ready[sandbox_id])
            for sandbox_id in ready.keys() - self._ready_sandboxes
        ]
        states = {item.id: item.state for item in await self._runtime.list_containers()}
        for container_id in states.keys() | self._states.keys():
            if states.get(container_id) is not self._states.get(container_id):
                events += await self._container_events(container_id)
        events += [
            RuntimeEvent(RuntimeEventKind.EXITED, sandbox_id, time.time())
            for sandbox_id in self._ready_sandboxes - ready.keys()
        ]
        self._ready_sandboxes = set(ready)
        return sorted(events, key=lambda event: event.at)

    async def _container_events(self, container_id: str) -> list[RuntimeEvent]:
        """Read and record the state of a container whose listing has changed."""
        before = self._states.pop(container_id, ContainerState.CREATED)
        try:
            status = await self._runtime.container_status(container_id)
        except ContainerRuntimeError as failure:
            if failure.code is not RuntimeErrorCode.NOT_FOUND:
                raise
            removal = RuntimeEvent(RuntimeEventKind.EXITED, container_id, time.time(), _KILLED)
            return [removal] if before is ContainerState.RUNNING else []
        self._states[container_id] = status.state
        events = []
        if before is ContainerState.CREATED and status.started_at:
            events.append(RuntimeEvent(RuntimeEventKind.STARTED, container_id, status.started_at))
        if before is not ContainerState.EXITED and status.state is ContainerState.EXITED:
            at = max(status.started_at, status.finished_at)
            if status.reason == "OOMKilled":
                events.append(RuntimeEvent(RuntimeEventKind.OOM, container_id, at))
            events.append(RuntimeEvent(RuntimeEventKind.EXITED, container_id, at, status.exit_code))
        return events
