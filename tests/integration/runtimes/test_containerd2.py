"""Run the tests of the CRI client, including the removal of orphans, on containerd 2."""

from __future__ import annotations

import pytest

from tests.integration.node.cri_suite import *  # noqa: F403
from tests.machines.light import runtimes
from tests.machines.light.containers import container_host


@pytest.fixture(scope="module")
def machine():
    with container_host(runtime=runtimes.CONTAINERD_2) as host:
        yield host
