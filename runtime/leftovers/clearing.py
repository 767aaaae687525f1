"""One look for all that starts which were given up have left."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Protocol

from holdfast.runtime import shims
from holdfast.runtime.interface import Container, Sandbox
from holdfast.runtime.leftovers import namespaces, networks, tasks
from holdfast.runtime.setup import Setup


class Containerd(Protocol):
    """What is asked of the runtime."""

    async def list_sandboxes(self) -> list[Sandbox]: ...

    async def list_containers(self) -> list[Container]: ...

    async def setup(self) -> Setup: ...

    async def network_namespace(self, sandbox_id: str) -> Path | None: ...

    async def knows(self, container_id: str) -> bool: ...


async def clear(runtime: Containerd, socket: Path, data: Path, begun_s: float) -> int:
    """End and remove it; how many. data: the directory below which our pods log. begun_s: when the
    oldest start began that is under way, in seconds since the machine's start; taken before this is
    called, for what begins from now on is not listed. Raises RuntimeFault and OSError."""
    sandboxes = await runtime.list_sandboxes()
    known = {found.id for found in sandboxes}
    known |= {found.id for found in await runtime.list_containers()}
    ended = await asyncio.to_thread(shims.end_forgotten, socket, known, data, begun_s)
    settled = await asyncio.to_thread(shims.settled_since, socket, begun_s)
    before, setup = shims.moment(settled), await runtime.setup()
    ended += await asyncio.to_thread(networks.release_forgotten, known, before, data, setup.plugins)
    where = setup.namespaces
    unused = await asyncio.to_thread(namespaces.unused, where, before) if where else set()
    if where and unused:
        # Also a sandbox that was listed as ready: it may be in the middle of its end by now.
        kept = {await runtime.network_namespace(found.id) for found in sandboxes}
        ended += await asyncio.to_thread(namespaces.remove_forgotten, where, kept, before)
    state = setup.state
    for path in await asyncio.to_thread(tasks.stale, state, known, before) if state else ():
        if not await runtime.knows(tasks.container_of(path)):
            ended += await asyncio.to_thread(tasks.remove, path)
    return ended
