"""HAProxy's version changes under load, between the machine's own and the included copy."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import socket
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import psutil
import pytest

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem, RoutingUpdate
from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.directory import HaproxyError, send_command
from holdfast.gateway.haproxy.plane import stop
from holdfast.system.files import atomic_files
from holdfast.system.packages import installed_programs
from holdfast.system.packages.outside_programs import HAPROXY
from tests.integration.gateway.haproxy import harness
from tests.integration.gateway.haproxy.harness import agent, connect, frontend
from tests.integration.versions import builds
from tests.released import commits
from tests.support.async_waiting import until
from tests.support.cluster import haproxy_pids
from tests.support.ports import free_port

OWN, INCLUDED = Path("/usr/sbin/haproxy"), Path(sys.prefix, "libexec/haproxy")
pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(
        not INCLUDED.exists()
        or not OWN.exists()
        or bool(installed_programs.examine(HAPROXY, str(OWN)).problem),
        reason="needs both the machine's HAProxy and the one from bin/update-haproxy",
    ),
]
RELEASE = commits.RELEASES[-1]
RELEASED_AGENT = """
import asyncio, pathlib, sys
sys.path.insert(0, sys.argv[1])
from holdfast.api.rpc.v1.gateways_pb2 import RoutingUpdate
from holdfast.gateway.haproxy import plane
assert plane.__file__.startswith(sys.argv[1])
released = plane.HaproxyDataPlane(pathlib.Path(sys.argv[2]), sys.argv[3])
asyncio.run(released.apply(RoutingUpdate.FromString(sys.stdin.buffer.read())))
sys.exit(released.status.problem or 0)
"""


class VisitedSite:
    """A site with HTTP and HTTPS, and its visitors."""

    def __init__(self, directory: Path, echo: harness.EchoServer) -> None:
        self.directory, self.echo = directory, echo
        self.http, self.https = free_port(), free_port()
        pair = harness.certificate("a.test", "a.test")
        host = {"frontend": "https", "hostname": "a.test", "certificates": [pair]}
        self.items = [
            *frontend("http", self.http),
            *frontend("https", self.https, tls=True),
            RoutingItem(key="tls/a.test", tls_host=host),
            harness.route("a.test", listeners=("http/all", "https/all")),
            harness.backend("echo", echo.port),
        ]

    @contextlib.asynccontextmanager
    async def visited(self) -> AsyncIterator[None]:
        """Assert that no request fails in the block, and that connections outlive it."""
        done = asyncio.Event()

        async def post(port: int, name: str | None) -> None:
            while not done.is_set():
                async with connect(port, name) as client:
                    reply = await client.get("a.test", "/", {"content-length": "1"}, "POST", b"x")
                    assert reply.seen["bytes"] == 1

        self.echo.release.clear()
        self.echo.waiting = 0
        async with (
            aiohttp.ClientSession(headers={"host": "a.test"}) as session,
            session.ws_connect(f"http://127.0.0.1:{self.http}/socket") as websocket,
            connect(self.https, "a.test") as idle,
            connect(self.http) as plain,
            asyncio.TaskGroup() as group,
        ):
            for client in (idle, plain):
                assert (await client.get("a.test")).status == 200
            slow = group.create_task(harness.curl(f"https://a.test:{self.https}/wait", "--fail"))
            for _ in range(4):
                group.create_task(post(self.http, None))
                group.create_task(post(self.https, "a.test"))
            await until(lambda: self.echo.waiting)
            yield
            await websocket.send_str("open")
            assert await websocket.receive_str() == "OPEN"
            for client in (idle, plain):
                assert (await client.get("a.test")).status == 200
            self.echo.release.set()
            assert (await slow)[0] == 0
            done.set()

    async def runs(self, program: Path) -> bool:
        """Return whether the current worker has the version of a program."""
        version = installed_programs.examine(HAPROXY, str(program)).version
        answer = await send_command(self.directory / process.MASTER_SOCKET, "@1 show version")
        return answer.startswith(version)

    async def run_agent(self, program: Path) -> None:
        async with agent(self.directory, str(program)) as plane:
            await plane.put(*self.items)
            await plane.started.wait()
            assert plane.status == ({self.http, self.https}, "", False)
            assert not await process.needs_update(self.directory, str(program))

    async def run_released_agent(self, source: Path, program: Path) -> None:
        argv = (sys.executable, "-c", RELEASED_AGENT, source, self.directory, program)
        child = await asyncio.create_subprocess_exec(*argv, stdin=asyncio.subprocess.PIPE)
        await child.communicate(RoutingUpdate(items=self.items).SerializeToString())
        assert child.returncode == 0


@pytest.fixture
async def shop(tmp_path: Path) -> AsyncIterator[VisitedSite]:
    async with harness.echo_server() as echo:
        yield VisitedSite(tmp_path / "plane", echo)
        await stop(tmp_path / "plane")


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with the released build."""
    return builds.released(tmp_path_factory.mktemp("released"), RELEASE).tree


def switch(link: Path, target: Path) -> None:
    with atomic_files.staging(link) as staged:
        staged.symlink_to(target)


@pytest.mark.parametrize("has_own", [True, False], ids=["from the machine's", "from the package's"])
async def test_upgrade_and_rollback(
    shop: VisitedSite, released: Path, tmp_path: Path, has_own: bool
) -> None:
    packaged = tmp_path / "current/haproxy"
    switch(packaged.parent, OWN.parent)
    await shop.run_released_agent(released, OWN if has_own else packaged)
    old = process.master_pid(shop.directory)
    async with shop.visited():
        switch(packaged.parent, INCLUDED.parent)
        await shop.run_agent(INCLUDED)
        assert await shop.runs(INCLUDED)
    async with shop.visited():
        switch(packaged.parent, OWN.parent)
        shop.items += frontend("causes-a-reload", free_port())
        await shop.run_released_agent(released, OWN if has_own else packaged)
        assert await shop.runs(OWN)
    await until(lambda: old not in haproxy_pids(shop.directory))
    assert process.master_pid(shop.directory) in haproxy_pids(shop.directory)


async def test_a_refreshed_copy_takes_over(shop: VisitedSite, tmp_path: Path) -> None:
    program, files = Path(shutil.copy(INCLUDED, tmp_path)), tmp_path / "haproxy.d"
    switch(files, shutil.copytree(f"{INCLUDED}.d", tmp_path / "old"))
    await shop.run_agent(program)
    async with shop.visited():
        switch(files, Path(f"{INCLUDED}.d"))
        shutil.rmtree(tmp_path / "old")
        assert await process.needs_update(shop.directory, str(program))
        await shop.run_agent(program)


async def test_the_machines_own_takes_over_once_it_is_new_enough(
    shop: VisitedSite, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with agent(shop.directory) as plane:
        await plane.put(*shop.items)
        old = process.master_pid(shop.directory)
        async with shop.visited():
            switch(tmp_path / "haproxy.d", Path(f"{INCLUDED}.d"))
            program = shutil.copy(INCLUDED, tmp_path)
            monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
            await until(lambda: process.master_pid(shop.directory) != old)
            await plane.put(harness.route("b.test"))
        assert program in psutil.Process(process.master_pid(shop.directory)).cmdline()
        assert (await harness.get(shop.http, "b.test")).status == 200


async def test_the_old_master_goes_on_if_the_new_one_fails(shop: VisitedSite) -> None:
    await shop.run_agent(OWN)
    config = shop.directory / process.CONFIG_FILE
    with socket.create_server(("127.0.0.1", 0)) as taken:
        section = f"\nfrontend taken\n    bind 127.0.0.1:{taken.getsockname()[1]}\n"
        config.write_text(config.read_text() + section)
        for program, reason in (("/bin/false", "exit status 1"), (INCLUDED, "cannot bind")):
            with pytest.raises(HaproxyError, match=reason):
                await process.reload(shop.directory, str(program))
            assert await shop.runs(OWN)
    for program in (INCLUDED, OWN):
        async with shop.visited():
            await shop.run_agent(program)
            assert await shop.runs(program)


async def test_a_takeover_survives_the_agent(shop: VisitedSite) -> None:
    await shop.run_agent(OWN)
    records = [shop.directory / name for name in ("master.pid", "master.program", "layout.json")]
    before = {path: path.read_bytes() for path in records}
    async with shop.visited():
        await shop.run_agent(INCLUDED)
        master = process.master_pid(shop.directory)
        for path, data in before.items():
            path.write_bytes(data)
        assert process.master_pid(shop.directory) == master
        await shop.run_agent(INCLUDED)
