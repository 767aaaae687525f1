"""The `world` fixture of the Ingress controller's tests."""

from __future__ import annotations

import pytest

from tests.support.ingress_world import IngressWorld


@pytest.fixture
async def world() -> IngressWorld:
    """Return an in-memory cluster that runs the Ingress controller."""
    return await IngressWorld().boot()
