"""Test which node is blamed for failed probes, and which steps are proposed."""

from __future__ import annotations

import pytest

from holdfast.api.advice.recovery_steps import repair_step
from holdfast.api.objects import load_balancer_pool
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION
from holdfast.api.objects.network_probes import PROXY_SILENT, FailedProbe, NetworkProbeKind
from holdfast.api.objects.node_network import BrokenPath, NetworkReport
from holdfast.control.features.gateway.health.entrances import GatewayEntrance
from holdfast.control.features.network.failed_probes import diagnose_coverage
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.overview.root_causes import CauseGraph
from holdfast.control.registry import Intent
from tests.features.gateway.explained import populate
from tests.features.gateway.objects import annotate
from tests.features.network.shop import SERVICE, ShopWorld, problems
from tests.support.diagnosis import only_default
from tests.support.ingress_world import ingress

UPSTREAM = {
    NetworkProbeKind.UPSTREAM_DNS: ("UpstreamDNSFailing", ()),
    NetworkProbeKind.RESOLV_CONF: (
        "NoUpstreamDNS",
        (r"printf '\nnameserver %s\n' 10.0.0.53 >>/etc/resolv.conf",),
    ),
}


@pytest.fixture
async def shop() -> ShopWorld:
    """Three nodes, with the gateway on n1."""
    world = await populate(await ShopWorld().boot())
    await world.post_status("n1")
    for number in (2, 3):
        await world.join(f"n{number}", f"10.0.0.{number}")
    await world.add(ingress("shop"))
    return world


def blamed(world: ShopWorld) -> dict[str, str]:
    """Return the reason of each node that is a root cause. Its step must be its own repair."""
    context = DiagnosisContext(world.cache, world.now)
    nodes = {item.key: context.rules.examine(context, item) for item in world.cache.list("nodes")}
    list((graph := CauseGraph(nodes, {})).build())
    roots = {key.subject.name: root.problem for key, root in graph.roots.items()}
    for name, problem in roots.items():
        step = problem.steps[0]
        assert (step.machine, step.commands) == (name, repair_step(name).commands)
    return {name: problem.reason for name, problem in roots.items()}


def gateway_probe(world: ShopWorld) -> FailedProbe:
    exposure = GatewayEntrance().exposure(DiagnosisContext(world.cache, world.now))
    return FailedProbe(NetworkProbeKind.GATEWAY, "10.0.0.1:80", exposure.node_ports[80])


async def set_unavailable(world: ShopWorld, name: str, status: str, reason: str = "") -> None:
    entry = world.cache.get("nodes", "", name)
    state = condition((node := entry.copy_message()).status.conditions, "NetworkUnavailable")
    state.status, state.reason = status, reason
    await world.send(Intent.update_of(entry, node, "status"))


async def test_each_kind_is_a_problem_until_it_works_again(shop: ShopWorld) -> None:
    for kind in set(NetworkProbeKind) - UPSTREAM.keys():
        await shop.publish("n2", failed=(FailedProbe(kind, "10.0.0.2"),))
        assert [*blamed(shop)] == ["n2"]
    await shop.publish("n2")
    assert not blamed(shop)


@pytest.mark.parametrize("kind", UPSTREAM)
async def test_failing_lookups_have_their_own_step(shop: ShopWorld, kind: NetworkProbeKind) -> None:
    await shop.publish("n2", failed=(FailedProbe(kind, "10.0.0.53"),))
    context = DiagnosisContext(shop.cache, shop.now)
    (problem,) = context.rules.examine(context, shop.cache.get("nodes", "", "n2")).lasting()
    assert (problem.reason, problem.steps[0].commands) == UPSTREAM[kind]
    assert problem.steps[0].machine == "n2"


async def test_a_gateway_is_blamed_once_both_observers_agree(shop: ShopWorld) -> None:
    seen = (gateway_probe(shop)._replace(peer="n1", observers=2),)
    await shop.publish("n2", failed=seen)
    assert not blamed(shop)
    assert (await shop.ask()).startswith("served by")
    await shop.publish("n3", failed=seen)
    assert blamed(shop) == {"n1": "GatewayUnreachable"}
    assert (await shop.ask()).startswith("fails: node n1: clients cannot connect to its gateway")
    for_team = await shop.ask(permits=only_default)
    assert for_team.startswith("fails: clients cannot connect") and "n1" not in for_team


async def test_what_was_not_measured_is_unknown(shop: ShopWorld) -> None:
    await shop.publish("n1", failed=(gateway_probe(shop),))
    await set_unavailable(shop, "n1", "Unknown", PROXY_SILENT)
    await shop.publish("n2", probe_obstacle="it has no bridge")
    assert blamed(shop) == {"n1": "NetworkNotMeasured"}
    assert "it is unknown whether clients reach node n1" in (await shop.ask()).splitlines()[0]
    coverage = diagnose_coverage(DiagnosisContext(shop.cache, shop.now))["network"]
    assert coverage.unmeasured.endswith("on n2 (it has no bridge)")


async def test_the_observers_of_a_node_that_is_cut_off_are_not_blamed(shop: ShopWorld) -> None:
    for name in ("n2", "n3"):
        await shop.publish(name, broken=(BrokenPath("n1", 8472),))
        await set_unavailable(shop, name, "True")
    assert blamed(shop) == {"n1": "NetworkPathBroken"}
    await shop.publish("n1", failed=(FailedProbe(NetworkProbeKind.ADDRESS, "10.0.0.1"),))
    assert blamed(shop) == {"n1": "AddressLost"}
    assert "UDP" not in (text := problems(shop, SERVICE)) and "address of n1 has changed" in text


async def test_host_ports_are_proposed_only_while_they_would_help(shop: ShopWorld) -> None:
    await annotate(shop, load_balancer_pool.ANNOTATION, "")
    await shop.send(Intent.deletion_of(shop.cache.get("services", *GatewayEntrance().service)))
    await annotate(shop, HOST_PORTS_ANNOTATION, "22")
    await shop.idle()
    assert "=80,443" not in (answer := await shop.ask()) and "=22,80,443" in answer
    await shop.post_status("n1", "127.0.0.1")
    await annotate(shop, HOST_PORTS_ANNOTATION, "80,443")
    await shop.idle()
    answer = await shop.ask()
    assert "connect the gateway's machine" in answer and HOST_PORTS_ANNOTATION not in answer


def test_invalid_failures_are_left_out() -> None:
    text = '{"failed":[1,["dns"],["new","",0,"",0,false],["dns","a",0,"",0,false]]}'
    assert NetworkReport.decode(text).failed == (FailedProbe(NetworkProbeKind.DNS, "a"),)
