"""Adds node pools to the leader. Their code is loaded only once a pool exists."""

from __future__ import annotations

import asyncio
from functools import partial

from holdfast.api.features.nodepools.pools import CLAIMS, POOLS
from holdfast.control.cluster.manager import ControlManager, LeaderTerm
from holdfast.control.informer import wait_until
from holdfast.system.process.imports import preload
from holdfast.system.process.side_work import log_failure

RESTART_S = 5.0


def register(manager: ControlManager) -> None:
    """Add the leader's component."""
    manager.hooks.leader_components["node-pools"] = partial(_lead, manager)


async def _lead(manager: ControlManager, term: LeaderTerm) -> None:
    cache = manager.cache
    while True:
        await wait_until(cache, lambda: cache.count(POOLS) or cache.count(CLAIMS), POOLS)
        await preload(f"{__package__}.wiring")
        from holdfast.control.features.nodepools.wiring import create_autoscaler

        with log_failure("node pools failed"):
            await create_autoscaler(manager, term).run()
        await asyncio.sleep(RESTART_S)
