"""The `world` fixture, an in-memory cluster for the controller tests."""

from __future__ import annotations

import pytest

from tests.support.world import World


@pytest.fixture
async def world() -> World:
    """Return a bootstrapped in-memory cluster with one ready node and no controllers."""
    cluster = await World().boot()
    await cluster.node()
    return cluster
