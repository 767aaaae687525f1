"""Test the removal of all sandboxes while some of their containers are still starting."""

from __future__ import annotations

import random
import time

import pytest

from holdfast.runtime.hollow import INSTANT, HollowMachine, consecutive_addresses
from holdfast.runtime.hollow_runtime import HollowRuntime
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode, SandboxSpec
from holdfast.runtime.leftovers import containers


class BusyRuntime(HollowRuntime):
    """A runtime with three sandboxes that fails the first removal."""

    def __init__(self) -> None:
        rng = random.Random(1)
        machine = HollowMachine(rng, consecutive_addresses(0x0A000001), frozenset(), frozenset())
        for uid in "abc":
            machine.add_sandbox(SandboxSpec("web", "default", uid, 0), 1.0)
        super().__init__(machine, time.time, INSTANT, rng)
        self._refused = False

    async def remove_sandbox(self, sandbox_id: str) -> None:
        if not self._refused:
            self._refused = True
            raise ContainerRuntimeError(RuntimeErrorCode.FAILED, "container is in starting state")
        await super().remove_sandbox(sandbox_id)


async def test_failed_removal_is_retried() -> None:
    runtime = BusyRuntime()
    await containers.remove_sandboxes(runtime)
    assert not await runtime.list_sandboxes()


async def test_one_failed_removal_is_reported_and_does_not_block_the_others() -> None:
    runtime = BusyRuntime()
    with pytest.raises(ContainerRuntimeError, match="starting state"):
        await containers.remove_sandboxes(runtime, timeout_s=0)
    assert len(await runtime.list_sandboxes()) == 1
