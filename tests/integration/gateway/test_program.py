"""Test how the process `holdfast gateway` starts, stops and retires, with the real HAProxy.

The routing table comes from a scripted leader, and its one frontend is on a free port.
"""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import gateway_files
from holdfast.api.tls import credentials
from holdfast.control.access.ca import open_ca
from holdfast.control.access.listeners import ServerCertificate
from tests.gateway.leader import ScriptedLeader, ScriptedStream, frontends, scripted_leader
from tests.support.async_waiting import until
from tests.support.cluster import haproxy_pids
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.timeout(180)]


class GatewayLab:
    """A node directory with credentials for a scripted leader."""

    def __init__(self, directory: Path, leader: ScriptedLeader) -> None:
        self.directory = directory
        self.leader = leader
        self.processes: list[asyncio.subprocess.Process] = []

    async def start(self, *flags: str) -> asyncio.subprocess.Process:
        arguments = ("-m", "holdfast.gateway", "--name", "edge", "--dir", str(self.directory))
        stderr = subprocess.PIPE if flags else None
        process = await asyncio.create_subprocess_exec(
            sys.executable, *arguments, *flags, stderr=stderr
        )
        self.processes.append(process)
        return process

    async def serving(self) -> tuple[asyncio.subprocess.Process, ScriptedStream]:
        """Start a gateway, and return once it has applied a table with one frontend."""
        port = free_port()
        process = await self.start()
        stream = await self.leader.streams.get()
        await stream.send(frontends(1, port, complete=True))
        await stream.until_applied(1)
        return process, stream

    async def assert_erased(self) -> None:
        await until(lambda: not haproxy_pids(self.directory))
        assert not list((self.directory / "gateway").iterdir())


@pytest.fixture
async def lab(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[GatewayLab]:
    directory = tmp_path_factory.mktemp("node")
    ca = open_ca(directory / "control", time.time, random.SystemRandom())
    async with scripted_leader(ServerCertificate(ca, ()).mutual_tls()) as leader:
        credentials.save(directory / gateway_files.CREDENTIALS, ca.admin([leader.address]))
        running = GatewayLab(directory, leader)
        yield running
        for process in running.processes:
            if process.returncode is None:
                process.kill()
                await process.wait()
        await (await running.start("--cleanup")).communicate()


async def test_haproxy_outlives_its_agent_until_the_cleanup(lab: GatewayLab) -> None:
    agent, _ = await lab.serving()
    _, error = await (await lab.start("--cleanup")).communicate()
    assert error.startswith(b"error: another `holdfast gateway` uses ")
    agent.terminate()
    assert await agent.wait() == 0
    assert haproxy_pids(lab.directory)
    await (await lab.start("--cleanup")).communicate()
    await lab.assert_erased()


@pytest.mark.parametrize("source", ["leader", "node agent"])
async def test_a_node_that_lost_its_label_stops_haproxy(lab: GatewayLab, source: str) -> None:
    agent, stream = await lab.serving()
    if source == "leader":
        stream.ended.set_result(ApiError(Reason.FORBIDDEN, "the Node has no gateway label"))
    else:
        (lab.directory / gateway_files.WITHDRAWN).touch()
    assert await agent.wait() == 0
    await lab.assert_erased()
