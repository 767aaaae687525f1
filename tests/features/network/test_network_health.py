"""Test what `why` says about broken paths, pool addresses and the encryption."""

from __future__ import annotations

import pytest

from holdfast.api.features.network.cluster_network import KEY
from holdfast.api.objects import address_holder, load_balancer_pool
from holdfast.api.objects.node_network import BrokenPath
from holdfast.api.rpc.v1.planning_pb2 import ConnectionRequest
from holdfast.control.features.networkpolicy.connections.explanation import explain_connection
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent
from tests.features.gateway.explained import populate
from tests.features.network.shop import SERVICE, ShopWorld, problems
from tests.features.network.world import PUBLIC, NetworkWorld, two_nodes
from tests.support.diagnosis import only_default
from tests.support.ingress_world import ingress
from tests.support.objects import pod

BLOCKED = "UDP port 51871 is blocked from n1 to n2"


@pytest.fixture
async def shop() -> ShopWorld:
    """The gateway on n1, one of the Service's pods on each of n1 and n2, and a blocked port."""
    world = await populate(await ShopWorld().boot())
    await world.join("n2")
    await world.create("pods", pod("far", {"app": "web"}, nodeName="n2"))
    await world.create("pods", pod("client", {"app": "client"}, nodeName="n1"))
    await world.add(ingress("shop"))
    await world.publish("n1", broken=(BrokenPath("n2", 51871),))
    return world


async def test_objects_name_a_blocked_port_unless_a_node_is_down(shop: ShopWorld) -> None:
    keys = (KEY, SERVICE, ("nodes", "", "n1"), ("nodes", "", "n2"))
    assert [problems(shop, key).count(BLOCKED) for key in keys] == [1] * 4
    await shop.post_status("n2", ready="Unknown")
    assert not any("blocked" in problems(shop, key) for key in keys)


async def test_a_team_learns_only_the_names_of_its_own_nodes(shop: ShopWorld) -> None:
    await shop.delete("pods", "far")
    assert (await shop.ask()).startswith("served by")
    assert problems(shop, SERVICE, only_default).endswith("blocked from n1 to another node")


@pytest.mark.parametrize(
    ("source", "resource", "name", "start"),
    [
        ("client", "pods", "far", "fails: "),
        ("gateway", "pods", "far", "fails: "),
        ("client", "services", "web", "fails for some pods: "),
        ("far", "pods", "far", "allowed"),
    ],
)
async def test_connections(
    shop: ShopWorld, source: str, resource: str, name: str, start: str
) -> None:
    request = ConnectionRequest(
        source={"namespace": "default", "name": source},
        destination={"resource": resource, "namespace": "default", "name": name},
        port="80",
        protocol="TCP",
    )
    reply = await explain_connection(DiagnosisContext(shop.cache, shop.now), request, "10.96.0.10")
    assert reply.summary.startswith(start)
    assert reply.summary.endswith(BLOCKED) == (start != "allowed")


async def test_urls(shop: ShopWorld) -> None:
    summary = (await shop.ask()).splitlines()[0]
    assert summary.startswith("partly fails: ") and summary.endswith(BLOCKED)
    for name in ("n1", "n2"):
        await shop.publish(name, pool_problem="no ARP")
    assert (await shop.ask()).startswith("fails: its address 192.0.2.240 on node")


async def test_only_the_holder_of_a_pool_address_speaks_for_it() -> None:
    world, address = await two_nodes(), "10.0.0.200"
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}]}
    await world.create(
        "services", {"metadata": {"namespace": "default", "name": "web"}, "spec": spec}
    )
    service = world.copy("services", "web")
    service.status.loadBalancer.ingress.add(ip=address)
    service.status.conditions.add(type=load_balancer_pool.FROM_POOL, status="True", reason="Given")
    await world.send(Intent.update_of(world.cache.get(*SERVICE), service, "status"))
    holder = address_holder.holder_of(address, (), ["a", "b"])
    await world.publish(*{"a", "b"} - {holder}, pool_problem="no ARP")
    await world.run()
    assert not problems(world, SERVICE)
    await world.publish(holder, pool_problem="no ARP")
    await world.run()
    expected = f"its address {address} on node {holder} is unreachable: no ARP"
    assert problems(world, SERVICE) == expected
    assert world.events == [("PoolAddressUnreachable", expected)]


async def test_an_exposed_node_with_a_peer_should_encrypt() -> None:
    world = await NetworkWorld().boot()
    await world.join("a", PUBLIC)
    await world.configure(encryption="None")
    assert not problems(world, KEY)
    await world.join("b")
    assert f"not encrypted, although node a has the public address {PUBLIC}" in problems(world, KEY)


async def test_a_silent_proxy_is_a_problem_before_and_after_force() -> None:
    world = await two_nodes()
    await world.configure(encryption="WireGuard")
    assert not problems(world, KEY)
    await world.follow("a", seconds=30)
    assert "Preparing, but netproxy on node b has not reported" in problems(world, KEY)
    await world.configure(force=True)
    await world.follow("a", seconds=30)
    assert "accept only encrypted pod traffic" in problems(world, ("nodes", "", "b"))
