"""Test that the agent's periodic record keeping survives its own failures."""

from __future__ import annotations

import asyncio

from holdfast.node.agent.observability import AgentObservability
from holdfast.system.metrics.histogram import BucketCounts
from tests.node.agent.harness import AgentHarness


async def test_a_failure_does_not_end_the_agent(tmp_path):
    failed = asyncio.Event()

    class BrokenMachine:
        def __getattr__(self, name):
            failed.set()
            raise RuntimeError(name)

    deps, machines = AgentHarness(tmp_path).tools, {"uid": BrokenMachine()}
    records = AgentObservability(deps, machines, print, BucketCounts(), tmp_path / "proxies")
    running = asyncio.create_task(records.run())
    await failed.wait()
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    assert running.cancelled()
