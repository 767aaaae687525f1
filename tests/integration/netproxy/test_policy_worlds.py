"""Compare the pure NetworkPolicy decision with the real kernel, on generated clusters.

The lab is node-0 of each world, with the rules that the leader's index compiles for that node. It
must enforce the egress decision for a source on it, and the ingress decision for a destination on
it. The worlds follow each other as incremental updates, so leftover rules would show too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from ipaddress import ip_network
from itertools import count

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.networkpolicy.connectivity import PolicyEvaluator
from holdfast.api.objects.network_policy import RESOURCE
from tests.api.objects import policy_worlds
from tests.api.objects.policy_worlds import AddressPlan, PolicyWorld
from tests.features.networkpolicy import model
from tests.features.networkpolicy.model import IncrementalCluster
from tests.integration.netproxy.policy_lab import (
    DNS,
    NODE,
    OTHER_NODE,
    SITE,
    PolicyLab,
    Probe,
    create_policy_lab,
)

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

LAB_NODE = "node-0"
PODS = 6
CASES = 1000
PLANS = [
    AddressPlan(
        (NODE[family], OTHER_NODE[family]),
        (SITE.pod_cidrs[family], remote_range),
        defaults.outside,
        DNS[family],
    )
    for family, (remote_range, defaults) in enumerate(
        (("10.244.2.0/24", policy_worlds.IPV4), ("fd00:2::/64", policy_worlds.IPV6))
    )
]


@pytest.fixture(params=PLANS, ids=["ipv4", "ipv6"])
def plan(request: pytest.FixtureRequest) -> AddressPlan:
    addresses: AddressPlan = request.param
    return addresses


@pytest.fixture
def lab(plan: AddressPlan) -> Iterator[PolicyLab]:
    remote_pods = [str(ip_network(plan.pod_ranges[1])[index + 2]) for index in range(PODS)]
    with create_policy_lab(PODS, (*remote_pods, *plan.outside), policy_worlds.PORTS) as lab:
        yield lab


async def load(lab: PolicyLab, leader: IncrementalCluster, world: PolicyWorld) -> None:
    """Replace the leader's objects with those of a world, and put the changes in force."""
    # The kernel forgets the addresses of a DNS name only when no policy has the name.
    for key in [key for key in leader.entries if key.resource == RESOURCE]:
        leader.delete(key)
    await deliver(lab, leader)
    for key in [key for key in leader.entries if key.resource == "pods"]:
        leader.delete(key)
    for name, labels in world.namespaces.items():
        leader.put(core.Namespace(metadata={"name": name, "labels": labels}))
    for message in (*world.pods, *world.policies):
        leader.put(message)
    await deliver(lab, leader)


async def deliver(lab: PolicyLab, leader: IncrementalCluster) -> None:
    for update in leader.update(LAB_NODE):
        assert not update.continued
        await lab.apply(update)


def expectations(world: PolicyWorld) -> dict[policy_worlds.Probe, bool]:
    """Return whether the lab must allow each probe that starts or ends at one of its pods."""
    evaluator, expected = PolicyEvaluator(world.policies), {}
    for probe in world.probes:
        decision = evaluator.decide(world.connection(probe))
        ends = ((probe.source, decision.egress), (probe.destination, decision.ingress))
        enforced = [
            direction.allowed
            for address, direction in ends
            if (pod := world.pod_at(address)) and pod.spec.nodeName == LAB_NODE
        ]
        if enforced:
            expected[probe] = all(enforced)
    return expected


async def observe(lab: PolicyLab, probes: list[policy_worlds.Probe]) -> set[policy_worlds.Probe]:
    """Return the allowed probes. Names are resolved last, since that opens their addresses."""
    allowed = set()
    for by_name in (False, True):
        batch = {Probe(*probe[:4]): probe for probe in probes if bool(probe.domain_name) == by_name}
        for probe in batch.values() if by_name else ():
            answer = (probe.domain_name, [probe.destination], 3600)
            await lab.node.inside(lambda answer=answer: lab.enforcer.admit(*answer))  # type: ignore[misc]
        allowed |= {batch[probe] for probe in await lab.allowed(batch)}
    return allowed


async def test_the_kernel_agrees_with_the_decision(lab: PolicyLab, plan: AddressPlan) -> None:
    leader, outcomes = IncrementalCluster(LAB_NODE), Counter[bool]()
    for seed in count():
        world = policy_worlds.generate(seed, plan, probes=40)
        expected = expectations(world)
        await load(lab, leader, world)
        allowed = await observe(lab, [*expected])
        assert {probe: probe in allowed for probe in expected} == expected, f"seed {seed}"
        outcomes.update(expected.values())
        if outcomes.total() >= CASES:
            break
    assert min(outcomes[True], outcomes[False]) > CASES / 10, "both outcomes must be common"


async def test_a_rule_for_the_gateway_admits_only_its_nodes(
    lab: PolicyLab, plan: AddressPlan
) -> None:
    local, remote = (ip_network(cidr) for cidr in plan.pod_ranges)
    web, tunnel, other_pod = str(local[2]), str(remote[2]), str(remote[3])
    node, port = plan.outside[0], policy_worlds.PORTS[0]
    leader = IncrementalCluster(LAB_NODE)
    leader.put(model.pod("web", LAB_NODE, web))
    leader.put(model.gateway_node("edge", node, str(ip_network(tunnel))))
    leader.put(model.policy("web", ingress=[{"from": [model.GATEWAY_PEER]}]))
    await deliver(lab, leader)
    probes = [Probe(source, web, "TCP", port) for source in (node, tunnel, other_pod)]
    assert set(await lab.allowed(probes)) == set(probes[:2])
