"""Test the faults that no pod's status shows, and the stops that are no faults."""

from __future__ import annotations

import pytest

from holdfast.api.objects import network_policy
from holdfast.api.objects.fault_events import DENIED, DeniedEnds, ReportedDenial, denial_annotations
from holdfast.control.controllers.namespace import NamespaceController
from holdfast.control.planning.diagnosis import signals
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.gateway.controllers.gateway_api.cluster import terminating
from tests.features.gateway.explained import TLS, ExplainedWorld, populate
from tests.support.diagnosis import ago, named_manifest, report, set_status, why, why_reply
from tests.support.ingress_world import ingress, key_pair
from tests.support.objects import named, pod
from tests.support.overview import (
    CRASHING,
    DEPLOYMENTS,
    HEALTHY,
    JOB_SPEC,
    VIEWER,
    OverviewLab,
    allow_viewer,
    set_pods,
    with_web,
)
from tests.support.world import START

CENTURY_S = 100 * 365 * 86400


@pytest.mark.parametrize("subject", ["Ingress/shop", "Gateway/main"])
async def test_a_missing_wrong_or_expired_certificate_is_listed(subject: str) -> None:
    world = ExplainedWorld()
    await world.install()
    await populate(world)
    if subject == "Ingress/shop":
        await world.add(ingress("shop", tls=TLS))
    else:
        await world.gateway(terminating("tls", hostname="shop.example"))

    async def cause(age_s: float) -> str:
        await world.idle()
        return (await OverviewLab(world, age_s).causes()).get(subject, "")

    assert not await cause(20), "an issuer has time to create the Secret"
    assert "Secret" in await cause(200)
    await world.secret("tls", key_pair("blog.example"))
    assert "the certificate is for blog.example, not for shop.example" in await cause(20)
    await world.secret("tls", key_pair())
    assert not await cause(200)
    assert "the certificate for shop.example expired on" in await cause(CENTURY_S)


async def test_a_stuck_deletion_is_listed_once_with_its_finalizer() -> None:
    world = await with_web(HEALTHY)
    world.start(NamespaceController())
    await allow_viewer(world)
    await world.create("namespaces", {"metadata": {"name": "old"}})
    for namespace in ("default", "old"):
        metadata = {"name": namespace, "namespace": namespace, "finalizers": ["a.example/never"]}
        await world.create("configmaps", {"metadata": metadata})
    await world.do(Intent(IntentVerb.DELETE, "configmaps", "default", "default"))
    lab = OverviewLab(world)
    assert await lab.causes() == {}
    await world.do(Intent(IntentVerb.DELETE, "namespaces", "", "old"))
    await world.settle(agents=False)
    lab.age_s = 90
    causes = await lab.causes()
    assert [*causes] == ["Namespace/old", "ConfigMap/default"]
    for text in (causes["Namespace/old"], await why(world, "namespaces", "old")):
        assert "configmap/old waits for these finalizers: a.example/never" in text
    assert [*await lab.causes(VIEWER)] == ["ConfigMap/default"]
    await world.change("configmaps", "default", lambda held: held.metadata.ClearField("finalizers"))
    assert await lab.causes(VIEWER) == {}


async def test_denied_dns_is_listed_until_a_policy_allows_it() -> None:
    world = await with_web(HEALTHY, 1)
    (client,), lab = world.all("pods"), OverviewLab(world)
    await world.create(network_policy.RESOURCE, named("closed", policyTypes=["Egress"]))
    assert await lab.causes() == {}, "a pod that looks up no name needs no DNS"
    denial = ReportedDenial(53, is_egress=True, policies=("closed",))
    facts = denial_annotations(
        denial, DeniedEnds(f"default/{client.metadata.name}", "10.96.0.10", "UDP")
    )
    await report(world, client, DENIED, "Denied a connection", age_s=0, annotations=facts)
    await world.create(network_policy.RESOURCE, named("unrelated"))
    cause = "it cannot resolve names: no egress rule of NetworkPolicy closed allows DNS"
    assert await lab.causes() == {"Deployment/web": cause}
    dns = [{"ports": [{"port": 53, "protocol": "UDP"}]}]
    await world.create(network_policy.RESOURCE, named("dns", egress=dns))
    assert await lab.causes() == {}


async def test_a_denial_ends_with_the_deletion_of_its_policy() -> None:
    world = await with_web(HEALTHY, 1)
    await world.create(
        network_policy.RESOURCE, named("db", podSelector={"matchLabels": {"a": "b"}})
    )
    await world.create(network_policy.RESOURCE, named("closed"))
    (server,) = world.all("pods")
    ends = DeniedEnds("192.0.2.1", f"default/{server.metadata.name}")
    facts = denial_annotations(ReportedDenial(80, policies=("closed",)), ends)
    await report(world, server, DENIED, "Denied a connection", age_s=0, annotations=facts)
    assert "denied" in await why(world, DEPLOYMENTS, "web")
    await world.do(Intent(IntentVerb.DELETE, network_policy.RESOURCE, "default", "closed"))
    assert "no problems found" in await why(world, DEPLOYMENTS, "web")


def system_peer(namespace: str, name: str) -> dict[str, object]:
    return {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": name}},
    }


GATEWAY_IP = "192.0.2.12"
NGINX = system_peer("ingress-nginx", "ingress-nginx")


@pytest.mark.parametrize(
    ("peer", "client", "port", "is_reported"),
    [
        ({"podSelector": {}}, "default/client", 80, False),
        ({"podSelector": {}}, "default/client", 81, True),
        ({"podSelector": {}}, "default/gone", 80, True),
        ({"podSelector": {}}, GATEWAY_IP, 80, True),
        ({"ipBlock": {"cidr": "198.51.100.0/24"}}, "198.51.100.1", 80, False),
        (system_peer("kube-system", "holdfast-gateway"), GATEWAY_IP, 80, False),
        (NGINX, GATEWAY_IP, 80, False),
        (NGINX, "10.244.9.1", 80, False),
        (NGINX, "198.51.100.1", 80, True),
    ],
)
async def test_a_denial_that_trails_a_change_is_decided_again(peer, client, port, is_reported):
    world = await with_web(HEALTHY, 1)
    (server,) = world.all("pods")
    await world.create("pods", pod("client", nodeName="n1"))
    node = {"metadata": {"name": "edge", "labels": {"holdfast.dev/gateway": "true"}}}
    addresses = [{"type": "InternalIP", "address": GATEWAY_IP}]
    network = {"spec": {"podCIDR": "10.244.9.0/24"}, "status": {"addresses": addresses}}
    await world.create("nodes", node | network)
    rule = {"from": [peer], "ports": [{"port": 80}]}
    await world.create(network_policy.RESOURCE, named("front", ingress=[rule]))
    ends = DeniedEnds(client, f"default/{server.metadata.name}")
    facts = denial_annotations(ReportedDenial(port, policies=("front",)), ends)
    await report(world, server, DENIED, "Denied a connection", age_s=0, annotations=facts)
    assert ("denied" in await why(world, DEPLOYMENTS, "web")) == is_reported


async def test_a_forged_denial_discloses_nothing_about_an_unreadable_pod() -> None:
    world = await with_web(HEALTHY, 1)
    (server,) = world.all("pods")
    await world.create("pods", pod("secret", nodeName="n1"))
    rule = {"from": [{"podSelector": {}}]}
    await world.create(network_policy.RESOURCE, named("front", ingress=[rule]))
    ends = DeniedEnds("default/secret", f"default/{server.metadata.name}")
    facts = denial_annotations(ReportedDenial(80, policies=("front",)), ends)
    await report(world, server, DENIED, "Denied a connection", age_s=0, annotations=facts)
    (event,) = (entry for entry in world.cache.list("events") if entry.message.reason == DENIED)

    def permits(_verb: str, _resource: str, _namespace: str, name: str) -> bool:
        return name == server.metadata.name

    assert signals.read(DiagnosisContext(world.cache, START), event) is None
    assert signals.read(DiagnosisContext(world.cache, START, permits), event) is not None


@pytest.mark.parametrize("reason", signals.GREED_HINTS)
async def test_a_pod_that_takes_too_much_is_named_while_that_lasts(reason: str) -> None:
    world = await with_web(HEALTHY, 1)
    (greedy,) = world.all("pods")
    await report(world, greedy, reason, "it takes too much", age_s=0)
    (row,) = (await OverviewLab(world).first("problems")).problems
    assert (row.object.name, row.problem.reason) == ("web", reason)
    assert bool(row.problem.steps) == (reason in ("PIDLimitReached", "ExcessiveMemory"))
    assert not await OverviewLab(world, 60).causes()


async def test_a_busy_pod_hides_no_failure() -> None:
    world = await with_web(HEALTHY, 2)
    for busy in world.all("pods"):
        await report(world, busy, "ExcessiveCPU", "it is busy", age_s=0)
    for failing in world.all("pods"):
        await set_pods(world, HEALTHY)
        await set_status(world, "pods", failing.metadata.name, CRASHING)
        assert "busy" not in (await OverviewLab(world).causes())["Deployment/web"]


async def test_a_shortage_names_the_pods_that_it_has_evicted() -> None:
    world = await with_web(HEALTHY, 2)
    pods = world.all("pods")
    for evicted, age_s in zip(pods, (5, 500), strict=True):
        target = {"type": "DisruptionTarget", "status": "True", "reason": "TerminationByKubelet"}
        status = {"conditions": [target | {"lastTransitionTime": ago(age_s)}]}
        await set_status(world, "pods", evicted.metadata.name, status)
    ready = {"type": "Ready", "status": "True"}
    short = {"type": "MemoryPressure", "status": "True", "lastTransitionTime": ago(5)}
    await set_status(world, "nodes", "n1", {"conditions": [ready, short]})
    cause = (await OverviewLab(world).causes())["Node/n1"]
    assert cause.endswith(f"it has evicted default/{pods[0].metadata.name}")


async def test_a_failed_job_without_pods_refers_to_their_logs() -> None:
    world = await with_web(HEALTHY)
    job = await world.create("jobs.batch", named_manifest("migrate", spec=JOB_SPEC))
    conditions = [{"type": name, "status": "True"} for name in ("FailureTarget", "Failed")]
    await set_status(
        world, "jobs.batch", "migrate", {"conditions": conditions, "startTime": ago(0)}
    )
    log = (await why_reply(world, "jobs.batch", "migrate")).troubles[0].job_log
    assert (log.name, log.since_time) == ("migrate", job.metadata.creationTimestamp.seconds)


async def test_a_pod_that_ended_with_its_node_is_no_problem_once_it_is_replaced() -> None:
    world = await with_web(HEALTHY, 1)
    (old,) = world.all("pods")
    await set_status(world, "pods", old.metadata.name, {"phase": "Failed", "reason": "Terminated"})
    await world.settle(agents=False)
    (new,) = (pod for pod in world.all("pods") if pod.status.phase != "Failed")
    await set_status(world, "pods", new.metadata.name, HEALTHY)
    await world.settle(agents=False)
    assert "no problems found" in await why(world, DEPLOYMENTS, "web")
