"""Clean up after interrupted pod starts: remove orphaned shims, CNI state, namespaces and tasks."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Protocol

from holdfast.runtime import shims
from holdfast.runtime.interface import RuntimeContainer, Sandbox
from holdfast.runtime.leftovers import networks, tasks
from holdfast.runtime.runtime_config import RuntimeConfig


class SweptRuntime(Protocol):
    """The runtime calls that the sweep needs."""

    async def list_sandboxes(self) -> list[Sandbox]: ...

    async def list_containers(self) -> list[RuntimeContainer]: ...

    async def setup(self) -> RuntimeConfig: ...

    async def network_namespace(self, sandbox_id: str) -> Path | None: ...

    async def has_container(self, container_id: str) -> bool: ...


async def remove_orphans(runtime: SweptRuntime, socket: Path, data: Path, begun_s: float) -> int:
    """Remove the orphans and return their number. Raises ContainerRuntimeError or OSError.

    `socket` is containerd's socket, and `data` is the agent's directory. `begun_s` is when the
    oldest sandbox start in progress began, in seconds since boot, or the current time if there is
    none. Determine it before this call, because sandboxes that start later may be missing from the
    runtime's listings.
    """
    sandboxes = await runtime.list_sandboxes()
    known_ids = {entry.id for entry in sandboxes}
    known_ids |= {entry.id for entry in await runtime.list_containers()}
    removed = await asyncio.to_thread(shims.kill_orphans, socket, known_ids, data, begun_s)
    cutoff_ticks = await asyncio.to_thread(shims.orphan_cutoff, socket, begun_s)
    created_before, runtime_config = shims.ticks_to_unix(cutoff_ticks), await runtime.setup()
    removed += await asyncio.to_thread(
        networks.release_orphans, known_ids, created_before, data, runtime_config.plugins
    )
    unused: set[Path] = set()
    if netns_dir := runtime_config.namespaces:
        unused = await asyncio.to_thread(networks.find_unused_namespaces, netns_dir, created_before)
    if netns_dir and unused:
        # Keep the namespace of every listed sandbox. Even one that was listed as ready may be
        # stopping by now, so that its namespace looks unused, and containerd removes that itself.
        listed_netns = {await runtime.network_namespace(entry.id) for entry in sandboxes}
        removed += await asyncio.to_thread(
            networks.remove_orphaned_namespaces, netns_dir, listed_netns, created_before
        )
    if state_dir := runtime_config.state:
        for path in await asyncio.to_thread(tasks.find_stale, state_dir, known_ids, created_before):
            if not await runtime.has_container(tasks.container_of(path)):
                removed += await asyncio.to_thread(tasks.remove, path)
    return removed
