"""Test the netproxy process in a node's namespace: serving without a control plane, and cleanup."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import dns.message
import pytest

from holdfast.netproxy import snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.routes import kernel
from holdfast.netproxy.routes.desired import KernelRoute
from holdfast.netproxy.routes.paths import DEVICE
from tests.integration.netproxy.topology import NODES as ADDRESSES
from tests.integration.netproxy.topology import PODS, Topology, ask, create_topology, serve
from tests.machines.light.programs import Program
from tests.netproxy.builders import endpoints, node, service
from tests.support.waiting import until

pytestmark = pytest.mark.integration

SERVICE = "10.96.1.1"


@pytest.fixture
def lab() -> Iterator[Topology]:
    """Yield the test network: a network namespace for each node, each pod and an outside client."""
    with create_topology() as topology:
        yield topology


@pytest.fixture(params=["iptables", "nftables"])
def program(lab: Topology, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Program]:
    """Yield `holdfast netproxy` for node 1, with a snapshot and no control plane."""
    addresses = [address for _node, address in PODS.values()]
    kube_dns = service(
        "kube-dns", "10.96.0.10", ports=[("dns", 53)], protocol="UDP", namespace="kube-system"
    )
    snapshot.save(
        tmp_path / "netproxy.snapshot",
        [
            (SERVICES, service("web", SERVICE, node_port=30080)),
            (SERVICES, kube_dns),
            (ENDPOINT_SLICES, endpoints("web", *addresses)),
            *(
                (NODES, node(name, f"10.244.{name[1:]}.0/24", address))
                for name, address in (ADDRESSES | {"n3": "10.98.0.3"}).items()
            ),
        ],
    )
    argv = [sys.executable, "-m", "holdfast.netproxy", "--name", "n1", "--dir", str(tmp_path)]
    argv += ["--proxy-mode", request.param]
    proxy = Program(lab["n1"], argv, tmp_path / "netproxy.log", announces=True)
    yield proxy
    proxy.kill()


def start_and_wait(program: Program) -> None:
    program.start()
    program.wait_ready()


def cleanup(program: Program) -> None:
    program.home.run(*program.argv, "--cleanup")


async def lookup(lab: Topology, namespace: str, name: str) -> dns.message.Message:
    """Query the cluster DNS for a name's A records, from the network namespace."""
    query = dns.message.make_query(name, "A")
    with lab[namespace].socket(2) as client:  # 2 is SOCK_DGRAM.
        client.setblocking(True)
        client.settimeout(20)
        client.sendto(query.to_wire(), ("10.96.0.10", 53))
        return dns.message.from_wire(client.recv(4096))


async def test_services_and_dns_keep_working_without_a_control_plane(
    lab: Topology, program: Program
) -> None:
    """Services, routes and DNS keep working without the control plane.

    They use the last known state, across a kill and a clean stop of the proxy. This is invariant I7
    in docs/ARCHITECTURE.md.
    """
    lab["n2"].ip("route", "add", "10.244.1.0/24", "via", ADDRESSES["n1"])
    lab["n2"].run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    async with AsyncExitStack() as servers:
        for pod in PODS:
            await servers.enter_async_context(await serve(lab[pod], 8080))
        start_and_wait(program)
        for place in ("n1", "a"):
            reply = await lookup(lab, place, "web.default.svc.cluster.local")
            assert str(reply.answer[0][0]) == SERVICE
            # This Service has no endpoints, yet the rules must not reject its address.
            reply = await lookup(lab, place, "kube-dns.kube-system.svc.cluster.local")
            assert str(reply.answer[0][0]) == "10.96.0.10"
            answers = {(await ask(lab[place], SERVICE, 80))[0] for _ in range(60)}
            assert answers == set(PODS)
        program.kill()
        assert (await ask(lab["a"], SERVICE, 80))[0] in PODS
        start_and_wait(program)
        assert (await lookup(lab, "b", "web.default.svc.cluster.local")).answer
        program.stop()
        answers = {(await ask(lab["n1"], SERVICE, 80))[0] for _ in range(60)}
        assert answers == set(PODS), "a clean stop leaves the rules"


async def test_cleanup_leaves_no_trace(lab: Topology, program: Program) -> None:
    def host_state() -> tuple[list[str], str, str]:
        rules = lab["n1"].run("iptables-save").splitlines()
        rules += lab["n1"].run("nft", "list", "tables").splitlines()
        return (
            [line for line in rules if "holdfast" in line.lower()],
            lab["n1"].run("ip", "route"),
            lab["n1"].run("ip", "addr", "show", "lo"),
        )

    before = host_state()
    cleanup(program)
    assert host_state() == before, "cleanup of a clean host changes nothing"
    start_and_wait(program)
    assert host_state()[0] != before[0]
    assert host_state()[1] != before[1]
    assert "10.96.0.10" in host_state()[2]
    assert DEVICE in host_state()[1]
    assert program.home.run(*program.argv, "--check") == ""
    program.stop()
    cleanup(program)
    assert host_state() == before
    assert DEVICE not in lab["n1"].ip("link")
    assert program.home.run(*program.argv, "--check") != ""


async def test_foreign_routes_are_left_alone(lab: Topology) -> None:
    first, second = ADDRESSES.values()
    lab["n1"].ip("route", "add", "10.244.7.0/24", "via", second)
    wanted = frozenset(
        {
            KernelRoute("10.96.0.0/16", source=first),
            KernelRoute("10.244.2.0/24", second),
            KernelRoute("10.244.7.0/24", second),
            KernelRoute("10.244.8.0/24", "172.31.0.1"),
        }
    )
    problems = await lab["n1"].inside(lambda: kernel.apply(wanted))
    assert len(problems) == 2
    assert "10.244.7.0/24" in problems[0] and "another program" in problems[0]
    assert "10.244.8.0/24 via 172.31.0.1" in problems[1] and "not on a network" in problems[1]
    routes = lab["n1"].run("ip", "route")
    assert await lab["n1"].inside(lambda: kernel.apply(wanted)) == problems
    assert lab["n1"].run("ip", "route") == routes
    moved = frozenset({KernelRoute("10.244.2.0/24", "10.99.0.77")})
    assert await lab["n1"].inside(lambda: kernel.apply(moved)) == []
    routes = lab["n1"].run("ip", "route")
    assert "10.244.2.0/24 via 10.99.0.77" in routes
    assert "10.96.0.0/16" not in routes
    await lab["n1"].inside(lambda: kernel.remove(""))
    assert lab["n1"].run("ip", "-o", "route", "show", "proto", str(kernel.PROTOCOL)) == ""
    assert "10.244.7.0/24" in lab["n1"].run("ip", "route")


@pytest.mark.parametrize("program", ["nftables"], indirect=True)
def test_dns_listener_is_retried_while_its_port_is_in_use(lab: Topology, program: Program) -> None:
    with lab["n1"].socket(2) as busy:  # 2 is SOCK_DGRAM.
        busy.bind(("0.0.0.0", 53))
        program.start()
        for event in ("dns cannot listen", "rules applied"):
            until(lambda wanted=event: any(program.log_entries(wanted)), event)
    until(lambda: any(program.log_entries("serving DNS")), "DNS is served once the port is free")
    program.stop()
