"""Tests that HAProxy keeps a removed endpoint's server while a request still points at it."""

from __future__ import annotations

import asyncio
import re

import pytest

from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.directory import send_command
from tests.integration.gateway.haproxy.harness import backend, route, to
from tests.integration.gateway.haproxy.shared import Site
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]


async def test_a_request_that_waits_to_retry_keeps_its_server(site: Site) -> None:
    async def show(what: str) -> str:
        return await send_command(site.directory / process.MASTER_SOCKET, f"@1 show {what}")

    async def servers_of_requests() -> list[str]:
        return re.findall(r" be=h\d+ srv=(\S+)", await show("sess"))

    async def is_deleted() -> bool:
        return f" {crashed} " not in await show("servers conn")

    crashed = free_port()
    await site.plane.put(route("a.test", {"backends": [to("web")]}), backend("web", crashed))
    request = asyncio.create_task(site.get("a.test"))
    await until(servers_of_requests)
    await site.plane.put(backend("web", site.echo_port))
    seen = set()
    while not request.done():
        seen.update(await servers_of_requests())
        await asyncio.sleep(0.05)
    assert (await request).status == 200
    assert "<none>" not in seen  # This is what HAProxy reads from the freed memory.
    await until(is_deleted)
