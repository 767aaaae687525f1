"""The `cluster` fixture, an in-memory cluster that runs the Gateway API controller."""

from __future__ import annotations

import pytest

from tests.features.gateway.controllers.gateway_api.cluster import GatewayWorld


@pytest.fixture
async def cluster() -> GatewayWorld:
    return await GatewayWorld().install()
