"""HAProxy's reloads, its adoption by the next agent, and its restarts."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem, RoutingUpdate
from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.directory import send_commands
from holdfast.gateway.haproxy.plane import stop
from tests.integration.gateway.haproxy.harness import (
    agent,
    backend,
    certificate,
    connect,
    echo_server,
    frontend,
    get,
    route,
    to,
)
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = pytest.mark.integration


@pytest.fixture
async def directory(tmp_path: Path) -> AsyncIterator[Path]:
    yield tmp_path / "haproxy"
    await stop(tmp_path / "haproxy")
    assert not (tmp_path / "haproxy").exists()


def tls_host(hostname: str, pair: dict[str, bytes]) -> RoutingItem:
    value = {"frontend": "https", "hostname": hostname, "certificates": [pair]}
    return RoutingItem(key=f"tls/{hostname}", tls_host=value)


def files(directory: Path, pattern: str) -> list[Path]:
    return list(directory.glob(pattern))


def workers(directory: Path) -> list[psutil.Process]:
    return psutil.Process(process.master_pid(directory)).children()


async def test_a_reload_drops_nothing_and_old_connections_get_new_endpoints(
    directory: Path,
) -> None:
    port = free_port()
    async with echo_server() as old, echo_server() as new, agent(directory) as plane:
        listeners = ["https/all"]
        await plane.put(
            *frontend("https", port, tls=True),
            tls_host("a.test", certificate("a")),
            route("a.test", listeners=listeners),
            route("zero.test", {"backends": [to("zero")]}, listeners=listeners),
            backend("echo", old.port),
            backend("zero", holds=True),
        )
        async with (
            connect(port, "a.test") as idle,
            connect(port, "a.test") as busy,
            connect(port, "a.test") as patient,
        ):
            assert (await idle.get("a.test")).seen["port"] == old.port
            waiting = asyncio.create_task(busy.get("a.test", "/wait"))
            held = asyncio.create_task(patient.get("zero.test"))
            await until(lambda: old.waiting)
            await until(plane.held)
            await plane.put(*(backend(f"filler-{number}", old.port) for number in range(100)))
            await until(plane.held)  # The new worker holds it now.
            await until(lambda: process.replaced_workers(directory))
            await plane.put(backend("echo", new.port), backend("zero", new.port, holds=True))
            seen = (await idle.get("a.test")).seen
            assert (seen["port"], seen["x-forwarded-proto"]) == (new.port, "https")
            assert (await held).seen["port"] == new.port
            assert old.port in [t.endpoint and t.endpoint.port for t, _ in await plane.in_flight()]
            old.release.set()
            assert (await waiting).seen["port"] == old.port
        async with connect(port, "a.test") as client:
            assert client.common_name == "a"


async def test_haproxy_is_adopted_restarted_and_started_from_the_saved_table(
    directory: Path,
) -> None:
    port = free_port()
    async with echo_server() as echo, echo_server() as other:

        async def serves(echo_port: int = echo.port, common_name: str = "a") -> bool:
            try:
                async with connect(port, "a.test") as client:
                    reply = await client.get("a.test")
                    return (client.common_name, reply.seen["port"]) == (common_name, echo_port)
            except OSError:
                return False

        items = [
            *frontend("https", port, tls=True),
            tls_host("a.test", certificate("a")),
            tls_host("broken.test", {"chain_pem": b"junk"}),
            route("a.test", listeners=["https/all"]),
            backend("echo", echo.port),
        ]
        async with agent(directory) as plane:
            await plane.put(*items)
        assert await serves()
        admin_sockets = files(directory, "admin*")
        async with agent(directory) as plane:
            await plane.apply(RoutingUpdate(complete=True, items=items))
            await plane.put(backend("echo", other.port), tls_host("a.test", certificate("b")))
            assert await serves(other.port, "b")
            assert files(directory, "admin*") == admin_sockets
            assert "tls/broken.test" in plane.status.problem
            await until(lambda: len(workers(directory)) == 1)
            (worker,) = workers(directory)
            assert worker.uids().real != 0
            os.kill(worker.pid, signal.SIGKILL)
            await until(lambda: files(directory, "admin*") != admin_sockets)
            await until(lambda: serves(other.port, "b"))
        await process.terminate(directory)
        for path in files(directory, "certificates/*"):
            path.write_text("damaged")
        with (directory / "table.journal").open("ab") as journal:
            journal.write(b"\0\0\1\0half a change")
        async with agent(directory) as plane:
            await plane.status_changed()
            # The killed processes may have the port for a moment longer.
            await until(lambda: plane.status.listening_ports == {port})
            assert "tls/broken.test" in plane.status.problem
            assert await serves(other.port, "b")
            for path in files(directory, "**/*"):
                if path.is_file() and b"PRIVATE KEY" in path.read_bytes():
                    assert path.stat().st_mode & 0o077 == 0
            await plane.apply(RoutingUpdate(complete=True))
            assert plane.status == (frozenset(), "", False)


async def test_a_port_that_is_in_use_affects_only_its_frontend(directory: Path) -> None:
    port, taken = free_port(), free_port()
    async with agent(directory) as plane:
        with socket.create_server(("127.0.0.1", taken)):
            await plane.put(*frontend("http", port), *frontend("other", taken))
            problem = f"cannot listen on port {taken}: Address already in use"
            assert plane.status == ({port}, problem, False)
            assert (await get(port, "a.test")).status == 404
        await until(lambda: plane.status == ({port, taken}, "", False))


async def test_an_updated_haproxy_takes_over_unless_it_is_broken(directory: Path) -> None:
    def install(source: str) -> None:
        Path(shutil.copy(source, f"{executable}.new")).replace(executable)

    port, executable = free_port(), directory.with_name("installed-haproxy")
    install("/usr/sbin/haproxy")
    async with echo_server() as server, agent(directory, str(executable)) as plane:
        await plane.put(*frontend("http", port), route("a.test"), backend("echo", server.port))
        async with connect(port) as kept:
            assert (await kept.get("a.test")).status == 200
            install("/bin/false")
            await until(lambda: "the old HAProxy keeps serving" in plane.status.problem)
            await plane.put(route("b.test"))
            assert (await get(port, "b.test")).status == 200
            install("/usr/sbin/haproxy")
            await until(lambda: not plane.status.problem)
            assert any(executable.samefile(f"/proc/{item.pid}/exe") for item in workers(directory))
            assert not process.is_outdated(directory)
            assert (await kept.get("a.test")).status == 200
        assert (await get(port, "b.test")).status == 200


async def test_the_haproxy_of_a_new_release_takes_over(directory: Path) -> None:
    port, link = free_port(), directory.with_name("current-haproxy")
    link.symlink_to("/usr/sbin/haproxy")
    async with echo_server() as server, agent(directory, str(link)) as plane:
        await plane.put(*frontend("http", port), route("a.test"), backend("echo", server.port))
        assert not process.is_outdated(directory)
        link.unlink()
        link.symlink_to(shutil.copy("/usr/sbin/haproxy", directory.with_name("new-haproxy")))
        assert process.is_outdated(directory)
        await until(lambda: not process.is_outdated(directory))
        assert (await get(port, "a.test")).status == 200


async def test_a_change_is_applied_just_after_the_sockets_were_deleted(directory: Path) -> None:
    def delete(*patterns: str) -> None:
        for path in (path for pattern in patterns for path in directory.glob(pattern)):
            path.unlink()

    port = free_port()
    async with echo_server() as server:
        async with agent(directory) as plane:
            await plane.put(*frontend("http", port), backend("echo", server.port))
            delete("*.sock")
            await plane.put(route("a.test"))
            assert (await get(port, "a.test")).status == 200
        delete("*.sock", process.CONFIG_FILE)
        async with agent(directory) as plane:
            await plane.put(route("b.test"))
            assert (await get(port, "b.test")).status == 200


async def test_a_missing_haproxy_is_a_problem(directory: Path) -> None:
    async with agent(directory, "no-such-haproxy") as plane:
        await plane.put(*frontend("http", free_port()))
        assert plane.status.listening_ports == set()
        assert "install the package haproxy" in plane.status.problem


async def test_a_haproxy_that_hangs_is_replaced(directory: Path) -> None:
    port = free_port()
    async with echo_server() as server, agent(directory) as plane:
        await plane.put(*frontend("http", port), route("a.test"), backend("echo", server.port))
        (worker,) = workers(directory)
        worker.suspend()
        change = asyncio.create_task(plane.put(route("b.test")))
        await until(lambda: "HAProxy has not responded" in plane.status.problem)
        await change
        await until(lambda: plane.status == ({port}, "", False))
        assert not worker.is_running() or worker.status() == psutil.STATUS_ZOMBIE
        assert [(await get(port, host)).status for host in ("a.test", "b.test")] == [200, 200]


async def test_an_agent_has_not_started_while_the_haproxy_that_it_found_hangs(
    directory: Path,
) -> None:
    port = free_port()
    async with echo_server() as server:
        async with agent(directory) as plane:
            await plane.put(*frontend("http", port), route("a.test"), backend("echo", server.port))
        (worker,) = workers(directory)
        worker.parent().suspend()
        worker.suspend()
        async with agent(directory) as plane:
            await plane.started.wait()
            assert plane.status == ({port}, "", False)
            assert (await get(port, "a.test")).status == 200


@pytest.mark.parametrize("accident", ["reload", "disabled server"])
async def test_a_worker_that_has_lost_changes_is_replaced(directory: Path, accident: str) -> None:
    port = free_port()
    async with echo_server() as server, agent(directory) as plane:
        await plane.put(*frontend("http", port))
        await plane.put(route("a.test"), backend("echo", server.port))
        assert (await get(port, "a.test")).status == 200
        worker, servers = plane._worker, [*plane._table.all_servers()]
        assert not await worker.find_difference(servers)
        if accident == "reload":
            os.kill(process.master_pid(directory), signal.SIGUSR2)
        else:
            await send_commands(worker.admin, [f"disable server {item.path}" for item in servers])
        await until(lambda: plane._worker is not worker and plane._is_synced, "a new worker", 60)
        assert (await get(port, "a.test")).status == 200
        assert not await plane._worker.find_difference(servers)
        assert not plane.status.is_diverged
