"""Fixtures for the tests of the control node's gRPC services."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.rpc_server import Site, site


@pytest.fixture
async def rpc_site(tmp_path: Path) -> AsyncIterator[Site]:
    """Yield a `Site`: a control node's running gRPC server, with an administrator's client."""
    async with site(tmp_path) as test_site:
        yield test_site
