"""The `env` fixture for the tests of the registry, which is the API server's write path."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.registry import RegistryLab, registry_lab


@pytest.fixture
async def env(tmp_path: Path) -> AsyncIterator[RegistryLab]:
    """Yield a bootstrapped registry with a real store and cache, which can call webhooks."""
    async with registry_lab(tmp_path / "data", calls_webhooks=True) as cluster:
        yield cluster
