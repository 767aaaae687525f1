"""Tests that auth-url reaches only what the Ingress's namespace may reach (promise I15)."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects.network_policy import RESOURCE as POLICIES
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.ingress_world import IngressWorld, Tree, ingress, path

AUTH_URL = {"auth-url": "http://web.other.svc/auth"}
POD_IP = "10.244.0.9"
CONTAINER = {"name": "sso", "image": "sso", "ports": [{"name": "auth", "containerPort": 4180}]}


def peer(namespace: str) -> Tree:
    return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}}}


async def add_server(world: IngressWorld, *, names_pod: bool = True) -> None:
    """Give the Service other/web a pod that is not ready yet."""
    metadata = {"name": "sso", "namespace": "other", "labels": {"app": "sso"}}
    await world.put({"metadata": metadata, "spec": {"containers": [CONTAINER]}}, "pods")
    addressed = Pod(metadata=metadata, status={"podIP": POD_IP, "podIPs": [{"ip": POD_IP}]})
    await world.do(Intent(IntentVerb.UPDATE, "pods", "other", "sso", addressed, "status"))
    target = {"targetRef": {"kind": "Pod", "name": "sso"}} if names_pod else {}
    endpoint_slice = {
        "metadata": metadata | {"labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": 4180}],
        "endpoints": [{"addresses": [POD_IP], "conditions": {"ready": False}, **target}],
    }
    await world.apply(endpoint_slice, resource="endpointslices.discovery.k8s.io")


async def isolate(world: IngressWorld, namespace: str = "other", **spec: object) -> None:
    metadata = {"name": "isolate", "namespace": namespace}
    await world.apply(
        {"metadata": metadata, "spec": {"podSelector": {}, **spec}}, resource=POLICIES
    )


def is_served(world: IngressWorld, name: str = "a") -> bool:
    rule = world.rules(name)[0]
    served = rule.external_authentication.HasField("backend")
    assert (rule.status, world.reasons(name)) == ((0, []) if served else (503, ["FailedClosed"]))
    return served


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ([], False),
        ([{"from": [peer("kube-system")]}], False),
        ([{"from": [peer("default")], "ports": [{"port": 80}]}], False),
        ([{"from": [peer("default") | {"podSelector": {"matchLabels": {"app": "a"}}}]}], False),
        ([{"from": [peer("default")], "ports": [{"port": "auth"}]}], True),
        ([{"from": [{"namespaceSelector": {}}]}], True),
        ([{"ports": [{"port": 4180}]}], True),
    ],
)
async def test_the_servers_policy_decides(
    world: IngressWorld, rules: list[Tree], expected: bool
) -> None:
    await add_server(world)
    await world.apply(ingress("a", nginx=AUTH_URL))
    await isolate(world, ingress=rules)
    assert is_served(world) == expected
    await world.remove("other/isolate", POLICIES)
    assert is_served(world)


async def test_the_namespaces_own_egress_rules_apply(world: IngressWorld) -> None:
    await add_server(world)
    await world.apply(ingress("a", nginx=AUTH_URL))
    await isolate(world, "default", policyTypes=["Egress"])
    assert not is_served(world)
    await isolate(world, "default", policyTypes=["Egress"], egress=[{"to": [peer("other")]}])
    assert is_served(world)


@pytest.mark.parametrize("names_pod", [True, False])
async def test_it_follows_endpoints_and_labels(world: IngressWorld, names_pod: bool) -> None:
    rule = {"from": [{"namespaceSelector": {"matchLabels": {"sso": "yes"}}}]}
    await isolate(world, podSelector={"matchLabels": {"app": "sso"}}, ingress=[rule])
    await world.apply(ingress("a", nginx=AUTH_URL))
    await add_server(world, names_pod=names_pod)
    assert not is_served(world)
    for value in ("yes", "no"):
        namespace = {"metadata": {"name": "default", "labels": {"sso": value}}}
        await world.apply(namespace, resource="namespaces")
        assert is_served(world) == (value == "yes")
    unlabelled = Pod(spec=world.cache.get("pods", "other", "sso").message.spec)
    await world.do(Intent(IntentVerb.UPDATE, "pods", "other", "sso", unlabelled))
    await world.apply()
    assert is_served(world)


async def test_sharing_a_host_does_not_open_its_backends(world: IngressWorld) -> None:
    await add_server(world)
    nginx = {"auth-url": "https://$host/oauth2/auth"}
    await world.apply(
        ingress("other/sso", path("/oauth2"), nginx={"holdfast.dev/share-hosts-with": "default"}),
        ingress("a", path("/a"), nginx=nginx),
        ingress("other/b", path("/b"), nginx=nginx),
    )
    assert is_served(world)
    await isolate(world, ingress=[{"from": [peer("kube-system")]}])
    assert (is_served(world), is_served(world, "other/b")) == (False, True)


async def test_a_server_that_is_scaled_to_zero_is_not_woken(world: IngressWorld) -> None:
    metadata, labels = {"name": "web", "namespace": "other"}, {"app": "sso"}
    spec = {"selector": labels, "ports": [{"port": 80, "targetPort": "auth"}]}
    await world.put({"metadata": metadata, "spec": spec}, "services")
    await isolate(world, podSelector={"matchLabels": {"tier": "private"}})
    await world.apply(ingress("a", nginx=AUTH_URL))
    template = {
        "metadata": {"labels": labels | {"tier": "private"}},
        "spec": {"containers": [CONTAINER]},
    }
    spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
    await world.apply({"metadata": metadata, "spec": spec}, resource="deployments.apps")
    assert not is_served(world)
    await isolate(world, ingress=[{"from": [peer("default")], "ports": [{"port": 4180}]}])
    assert is_served(world)
