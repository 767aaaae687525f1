"""The fixture `stage`, a node agent that runs one pod."""

from __future__ import annotations

import pytest

from tests.node.agent.harness import AgentHarness, pod, running


@pytest.fixture
async def stage(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        yield stage
