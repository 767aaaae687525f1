"""The containerd fixture for the node integration tests."""

from __future__ import annotations

import pytest

from tests.machines.light.containers import container_host


@pytest.fixture(scope="module")
def machine():
    """Yield a network namespace with a running containerd, shared by the tests of a module."""
    with container_host() as host:
        yield host
