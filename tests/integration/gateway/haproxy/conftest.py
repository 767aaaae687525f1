"""The fixture that starts a module's HAProxy."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.haproxy.stages.htx import AVOIDING_VARIABLE
from holdfast.system.packages.installed_programs import find_haproxy
from tests.integration.gateway.haproxy.harness import agent, backend, echo_server, frontend
from tests.integration.gateway.haproxy.shared import Site
from tests.support.ports import free_port


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> AsyncIterator[Site]:
    """With the parameter "untested", HAProxy gets the rules for a series that no test runs."""
    directory, executable = tmp_path_factory.mktemp("gateway") / ("long" * 30), "haproxy"
    if getattr(request, "param", "") == "untested":
        wrapper = directory.parent / "haproxy"
        wrapper.write_text(f'#!/bin/sh\n{AVOIDING_VARIABLE}=1 exec {find_haproxy()} "$@"\n')
        wrapper.chmod(0o755)
        executable = str(wrapper)
    kinds = {
        "http": {},
        "https": {"tls": True},
        "ingress": {"ingress": True},
        "ingress-tls": {"tls": True, "ingress": True},
    }
    ports = {key: free_port() for key in kinds}
    try:
        async with echo_server() as echo, agent(directory, executable) as plane:
            items = [item for key in kinds for item in frontend(key, ports[key], **kinds[key])]
            await plane.put(*items, backend("echo", echo.port))
            assert plane.status == (frozenset(ports.values()), "", False)
            yield Site(plane, directory, ports, echo.port)
    finally:
        await stop(directory)
