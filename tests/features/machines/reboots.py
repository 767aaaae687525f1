"""Advance the reboot of a machine in an in-memory cluster."""

from __future__ import annotations

from tests.features.machines.fleet import Fleet


async def advance_to(fleet: Fleet, name: str, phase: str) -> None:
    for _ in range(150):
        await fleet.tick()
        if fleet.state(name)[0] == phase:
            return
    raise AssertionError(fleet.machine(name))
