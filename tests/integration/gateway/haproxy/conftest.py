"""The fixture that starts a module's HAProxy."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from holdfast.gateway.haproxy.plane import stop
from tests.integration.gateway.haproxy.harness import agent, backend, echo_server, frontend
from tests.integration.gateway.haproxy.shared import Site
from tests.ports import free_port


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    directory = tmp_path_factory.mktemp("gateway") / ("long" * 30)
    kinds = {
        "http": {},
        "https": {"tls": True},
        "ingress": {"ingress": True},
        "ingress-tls": {"tls": True, "ingress": True},
    }
    ports = {key: free_port() for key in kinds}
    try:
        async with echo_server() as echo, agent(directory) as plane:
            items = [item for key in kinds for item in frontend(key, ports[key], **kinds[key])]
            await plane.put(*items, backend("echo", echo.port))
            assert plane.status == (frozenset(ports.values()), "", False)
            yield Site(plane, directory, ports, echo.port)
    finally:
        await stop(directory)
