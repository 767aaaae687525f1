"""Run the tests of the CRI client, including the removal of orphans, on containerd 2."""

from __future__ import annotations

import pytest

from holdfast.runtime.cri import CriRuntime
from tests.integration.node.cri_suite import *  # noqa: F403
from tests.machines.light import runtimes
from tests.machines.light.containers import container_host


@pytest.fixture(scope="module")
def machine():
    with container_host(runtime=runtimes.CONTAINERD_2) as host:
        yield host


async def test_cdi_is_on_without_a_setting(machine):
    runtime = CriRuntime(machine.containerd.socket)
    try:
        assert (await runtime.setup()).cdi
    finally:
        await runtime.close()
