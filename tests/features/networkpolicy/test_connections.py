"""Tests for `holdfast why connection` and for the connections that `holdfast plan` lists.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import pytest
import yaml

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.networkpolicy.connectivity import PolicyEvaluator
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.network_policy import EGRESS, INGRESS, RESOURCE
from holdfast.api.objects.rules import network_policies
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.cli.input import connection_args
from holdfast.control.controllers import create_controllers
from holdfast.control.features.networkpolicy.connections import proposals
from holdfast.control.features.networkpolicy.setup import extend_planner
from holdfast.control.planning.diagnosis.context import Permits, permit_all
from holdfast.control.planning.planner import Planner
from holdfast.control.registry import IdGenerator, Registry
from tests.api.objects import policy_worlds
from tests.support.diagnosis import only_default, set_status, why
from tests.support.objects import named, pod
from tests.support.plans import creation, dependencies, plan, workload
from tests.support.registry import DUAL
from tests.support.world import ADMIN, World

DENY_ALL = {"policyTypes": ["Ingress", "Egress"]}


@pytest.fixture
async def shop() -> World:
    """A cluster with deployment/web, and with deployment/db and its Service in "data"."""
    world = await World().boot()
    await world.node()
    await world.create("namespaces", {"metadata": {"name": "data"}})
    database = workload("db", "0", 2)
    database["metadata"]["namespace"] = "data"
    database["spec"]["template"]["spec"]["containers"][0]["ports"] = [{"containerPort": 5432}]
    await world.create("deployments.apps", database)
    await world.create("deployments.apps", workload("web", "0", 1))
    ports = [
        {"name": "sql", "port": 80, "targetPort": 5432},
        {"name": "typo", "port": 81, "targetPort": 5433},
        {"name": "unnamed", "port": 82, "targetPort": "sql"},
    ]
    await world.create("services", named("db", "data", selector={"app": "db"}, ports=ports))
    world.start(*create_controllers())
    await world.settle()
    return world


async def ask(
    world: World, source: str, destination: str, permits: Permits = permit_all
) -> wire.ConnectionReply:
    """Return the reply to `holdfast why connection`. `permits` authorizes the caller's reads."""
    request = connection_args.parse((source, destination), "default")
    planner = Planner(world.cache, dependencies(world))
    extend_planner(planner, dependencies(world).ranges.dns_ip)
    return await planner.explain(request, permits)


async def test_every_name_of_a_service_resolves_to_its_pods(shop: World) -> None:
    await shop.create(RESOURCE, named("deny", "data"))
    await shop.create("services", named("alias", type="ExternalName", externalName="db.data.svc"))
    await shop.create("services", named("manual", ports=[{"port": 80}]))
    service_address = shop.cache.list("services", "data")[0].message.spec.clusterIP
    pod_address = shop.cache.list("pods", "data")[0].message.status.podIP
    subsets = [{"addresses": [{"ip": pod_address}], "ports": [{"port": 5432}]}]
    await shop.create("endpoints", {"metadata": named("manual")["metadata"], "subsets": subsets})
    await shop.settle()
    for destination in (
        "data/service/db:sql",
        "db.data:80",
        "db.data.svc.cluster.local.:80",
        "alias:80",
        "manual:80",
        f"{service_address}:80",
        f"{pod_address}:5432",
        "data/deployment/db:5432",
    ):
        reply = await ask(shop, "deployment/web", destination)
        assert reply.summary == "denied by NetworkPolicy", destination
        assert reply.sentences[-1].endswith("isolated by data/deny, and no rule matches")
        (manifest,) = reply.manifests
        assert yaml.safe_load(manifest)["spec"] == {
            "podSelector": {"matchLabels": {"app": "db"}},
            "policyTypes": ["Ingress"],
            "ingress": [
                {
                    "ports": [{"protocol": "TCP", "port": 5432}],
                    "from": [
                        {
                            "podSelector": {"matchLabels": {"app": "web"}},
                            "namespaceSelector": {
                                "matchLabels": {"kubernetes.io/metadata.name": "default"}
                            },
                        }
                    ],
                }
            ],
        }


@pytest.mark.parametrize(
    ("destination", "summary", "problem"),
    [
        ("db.data:5432", "fails at the Service", "it has no port 5432/TCP; it has 80/TCP"),
        ("db.data:80/UDP", "fails at the Service", "it has no port 80/UDP"),
        ("db.data:81", "allowed, but the Service has a problem", "the targetPort 5433/TCP"),
        ("db.data:82", "fails at the Service", "none of its pods has a TCP port of that name"),
        ("empty:80", "fails at the Service", "its selector app=none matches no pod"),
        ("manual:80", "fails at the Service", "no EndpointSlice gives it a ready endpoint"),
        ("starting:80", "fails at the Service", "no pod that it selects is ready (0 of 1)"),
    ],
)
async def test_service_problems(shop: World, destination: str, summary: str, problem: str) -> None:
    await shop.create("pods", pod("starting", {"app": "starting"}))
    for name, selector in (("empty", {"app": "none"}), ("starting", {"app": "starting"})):
        await shop.create("services", named(name, selector=selector, ports=[{"port": 80}]))
    await shop.create("services", named("manual", ports=[{"port": 80}]))
    reply = await ask(shop, "deployment/web", destination)
    assert reply.summary == summary
    assert problem in "\n".join(reply.sentences)


async def test_a_dns_name_needs_its_own_rule_and_one_for_dns(shop: World) -> None:
    await shop.create(RESOURCE, named("deny", **DENY_ALL))
    reply = await ask(shop, "deployment/web", "api.example.com:443")
    assert reply.summary.startswith("denied by NetworkPolicy; the client may not reach DNS")
    by_name, dns = map(yaml.safe_load, reply.manifests)
    await shop.create(RESOURCE, by_name)
    reply = await ask(shop, "deployment/web", "api.example.com:443")
    assert reply.summary.startswith("allowed; the client may not reach DNS")
    assert "cannot resolve names" in await why(shop, RESOURCE, by_name["metadata"]["name"])
    await shop.create(RESOURCE, dns)
    reply = await ask(shop, "deployment/web", "api.example.com:443")
    assert (reply.summary, reply.manifests) == ("allowed", [])
    assert "allowed by holdfast.dev/egress-domains (api.example.com)" in reply.sentences[0]
    await shop.create(
        RESOURCE, named("block", egress=[{"to": [{"ipBlock": {"cidr": "1.0.0.0/8"}}]}])
    )
    reply = await ask(shop, "deployment/web", "_other.example.com:443")
    assert reply.summary.startswith("unknown, because it depends on an address")


async def test_a_proposal_says_if_it_covers_more_than_a_pod_without_labels(shop: World) -> None:
    await shop.create("pods", pod("bare") | {"metadata": named("bare")["metadata"]})
    await shop.create(RESOURCE, named("deny", "data", **DENY_ALL))
    await shop.settle()
    as_peer = (
        "pod default/bare has no labels, so the proposed policy allows every pod in namespace "
        "default; label the pod to get a narrower one"
    )
    assert (await ask(shop, "bare", "data/deployment/db:5432")).sentences[-1] == as_peer
    assert (await ask(shop, "data/deployment/db", "pod/bare:80")).sentences[-1] == as_peer
    assert "no labels" not in str(await ask(shop, "deployment/web", "data/deployment/db:5432"))
    await shop.create(RESOURCE, named("deny"))
    assert (await ask(shop, "deployment/web", "pod/bare:80")).sentences[-1] == (
        "pod default/bare has no labels, so the proposed policy applies to every pod that "
        "default/deny selects; label the pod to get a narrower one"
    )


async def test_a_workload_without_pods_is_represented_by_its_template(shop: World) -> None:
    await shop.create("deployments.apps", workload("idle", "0", 0))
    await shop.create(RESOURCE, named("deny", podSelector={"matchLabels": {"app": "idle"}}))
    reply = await ask(shop, "deployment/web", "deployment/idle:80")
    assert reply.sentences[-1].startswith("ingress to a new pod of deployment/idle: denied")


async def test_the_result_is_limited_to_the_callers_permissions(shop: World) -> None:
    await shop.create(RESOURCE, named("secret-policy", "data"))
    for destination in ("db.data.svc:80", "data/service/missing:80", "data/deployment/db:80"):
        with pytest.raises(ApiError) as caught:
            await ask(shop, "deployment/web", destination, only_default)
        assert caught.value.reason is Reason.FORBIDDEN
    reply = await ask(shop, "deployment/web", "db.data:80", only_default)
    assert reply.sentences[0] == "this assumes that db.data is outside the cluster"
    address = shop.cache.list("pods", "data")[0].message.status.podIP
    reply = await ask(shop, "deployment/web", f"{address}:5432", only_default)
    assert "this assumes" in reply.sentences[0]
    assert "data" not in str(reply)
    reply = await ask(shop, "deployment/web", "db.data:80", lambda *args: args[1] != RESOURCE)
    assert reply.summary.startswith("unknown")
    assert "secret-policy" not in str(reply)


async def test_plan_lists_lost_connections_by_workload(shop: World) -> None:
    write = creation(RESOURCE, named("deny", "data", **DENY_ALL))
    write.create.namespace = "data"
    database = "deployment/db (data)"
    assert (await plan(shop, write)).lost_connections == [
        f"{database} could no longer reach the cluster DNS",
        f"{database} would no longer accept 5432/TCP, 5433/TCP from {database}, "
        "deployment/web (default)",
        f"{database} could no longer connect to {database} on 5432/TCP+5433/TCP",
    ]
    await shop.create(RESOURCE, named("already", "data", **DENY_ALL))
    assert not (await plan(shop, write)).lost_connections


async def test_plan_names_only_workloads_that_the_caller_may_list(shop: World) -> None:
    request = wire.PlanRequest(writes=[creation(RESOURCE, named("deny", **DENY_ALL))])
    # `bool` is the `readable` callback here: the caller may read the pods of every namespace.
    reply = await Planner(shop.cache, dependencies(shop)).plan(request, ADMIN, bool, only_default)
    assert reply.lost_connections == [
        "deployment/web (default) could no longer reach the cluster DNS"
    ]


async def test_plan_of_a_delete_counts_the_pods_by_workload(shop: World) -> None:
    write = wire.PlannedWrite(
        delete={"resource": "deployments.apps", "namespace": "data", "name": "db"}
    )
    reply = await plan(shop, write)
    assert [(effect.name, effect.removed) for effect in reply.effects] == [("db", 2)]


def test_a_proposal_is_valid_allows_its_connection_and_denies_no_other() -> None:
    proposed = 0
    for world in map(policy_worlds.generate, range(40)):
        by_name = {f"{p.metadata.namespace}/{p.metadata.name}": p for p in world.policies}
        connections = [*map(world.connection, world.probes)]
        decisions = [*map(PolicyEvaluator(world.policies).decide, connections)]
        for connection, decision in zip(connections, decisions, strict=True):
            added, errors = [], FieldErrors()
            for direction, side in zip((EGRESS, INGRESS), decision, strict=True):
                if not side.allowed:
                    isolating = by_name[side.policies[0]]
                    added.append(proposals.allowing_policy(direction, connection, isolating))
                    network_policies.validate(added[-1], errors)
            if added:
                proposed += 1
                evaluator = PolicyEvaluator([*world.policies, *added])
                assert not errors
                assert evaluator.decide(connection).allowed
                allowed = (c for c, old in zip(connections, decisions, strict=True) if old.allowed)
                assert all(evaluator.decide(other).allowed for other in allowed)
    assert proposed > 50


async def test_cluster_ip_of_the_secondary_family_leads_to_pods_of_that_family() -> None:
    world = World()
    ids = IdGenerator(world.rng)
    world.registry = Registry(world.engine, world.cache, lambda: world.now, ids, ranges=DUAL)
    await world.boot()
    for name, host in (("web", 1), ("client", 2)):
        await world.create("pods", pod(name, {"app": name}))
        addresses = [{"ip": f"10.244.9.{host}"}, {"ip": f"fd00:244:0:9::{host}"}]
        status = {
            "phase": "Running",
            "podIP": addresses[0]["ip"],
            "podIPs": addresses,
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        await set_status(world, "pods", name, status)
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
    web = await world.create("services", named("web", ipFamilyPolicy="RequireDualStack", **spec))
    egress = [{"to": [{"ipBlock": {"cidr": "fd00:244::/56"}}]}]
    await world.create(RESOURCE, named("ipv6", policyTypes=["Egress"], egress=egress))
    ipv4, ipv6 = web.spec.clusterIPs
    assert (await ask(world, "client", f"{ipv4}:80")).summary.startswith("denied")
    assert (await ask(world, "client", f"[{ipv6}]:80")).summary.startswith("allowed")
