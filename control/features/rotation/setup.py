"""Adds the rotation of keys to a control node."""

from __future__ import annotations

from holdfast.control.cluster.manager import ControlManager, LeaderTerm
from holdfast.control.features.rotation import phases
from holdfast.control.features.rotation.inventory import CredentialInventory
from holdfast.control.features.rotation.service import RotationService
from holdfast.control.informer import wait_until
from holdfast.system.process.imports import preload


def register(manager: ControlManager) -> None:
    """Add the service, and the leader's component that waits for a rotation."""
    cache, inventory = manager.cache, CredentialInventory(manager)
    service = RotationService(manager, inventory)

    async def lead(term: LeaderTerm) -> None:
        while True:
            inventory.waits.clear()
            await wait_until(cache, lambda: phases.in_progress(cache), phases.RESOURCE)
            await preload(f"{__package__}.driver")
            from holdfast.control.features.rotation.driver import RotationDriver

            await RotationDriver(manager, term.number, inventory.waits).run()

    manager.hooks.leader_components["rotation"] = lead
    manager.hooks.services.append(lambda guards: [service.handler(guards)])
    manager.planner.hooks.live_data.append(lambda: inventory)
