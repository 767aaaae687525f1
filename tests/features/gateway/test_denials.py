"""Test that a connection which a NetworkPolicy has reset does not count as the pod's refusal."""

from __future__ import annotations

from holdfast.api.objects import network_policy
from tests.features.gateway.objects import add_gateway_node, add_pod
from tests.features.gateway.traffic import series, traffic_leader


async def test_only_the_requests_of_the_denied_gateway_are_unreached() -> None:
    async with traffic_leader() as leader:
        await add_gateway_node(leader.world, "n2", "192.0.2.2")
        await add_pod(leader.world, "web", "10.244.9.2")
        spec = {"ingress": [{"from": [{"ipBlock": {"cidr": "192.0.2.1/32"}}]}]}
        policy = {"metadata": {"name": "one-node", "namespace": "default"}, "spec": spec}
        await leader.world.create(network_policy.RESOURCE, policy)
        endpoint = {"pod": "web", "address": "10.244.9.2", "port": 8080}
        for node in ("n1", "n2"):
            gateway = await leader.connect(node)
            await gateway.report(series(5, failed=5, refused=5, refused_by=endpoint))
        assert {item.gateway: item.unreached for item in leader.finished} == {"n1": 0, "n2": 5}
