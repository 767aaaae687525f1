"""Tests for ResourceQuotas: which writes they admit, and the usage that they report.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.api.scheduling.v1 import scheduling_pb2 as scheduling
from holdfast.control.registry import Intent, IntentVerb, WriteResult
from tests.control.registry.quotas import claim, created, pod_requesting, quota, used
from tests.support.registry import RegistryLab, config_map, pod, service


async def test_existing_usage_is_counted_when_the_quota_is_created(env: RegistryLab) -> None:
    await env.create("pods", pod_requesting("before", {"cpu": "500m"}, {"cpu": "1"}))
    hard = {"pods": "3", "cpu": "1", "limits.cpu": "2", "count/configmaps": "9", "configmaps": "9"}
    await env.create(QUOTAS, quota(hard=hard))
    zero = {"configmaps": "0", "count/configmaps": "0"}
    assert used(env) == {"pods": "1", "cpu": "500m", "limits.cpu": "1", **zero}
    await env.create("pods", pod_requesting("second", {"cpu": "250m"}, {"cpu": "1"}))
    await env.create("configmaps", config_map())
    one_map = {"configmaps": "1", "count/configmaps": "1"}
    assert used(env) == {"pods": "2", "cpu": "750m", "limits.cpu": "2", **one_map}
    with pytest.raises(ApiError) as refused:
        await env.create("pods", pod_requesting("third", {"cpu": "500m"}, {"cpu": "500m"}))
    assert refused.value.reason is Reason.FORBIDDEN
    assert refused.value.message == (
        'pods "third" is forbidden: exceeded quota: team, requested: cpu=500m,limits.cpu=500m, '
        "used: cpu=750m,limits.cpu=2, limited: cpu=1,limits.cpu=2"
    )
    await env.delete("pods", "before")
    assert used(env)["cpu"] == "250m"
    await env.create("pods", pod_requesting("third", {"cpu": "500m"}, {"cpu": "500m"}))


async def test_finished_pod_counts_only_as_an_object(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "1", "count/pods": "2"}))
    await env.create("pods", pod("a"))
    finished = env.copy("pods", "a")
    finished.status.phase = "Succeeded"
    await env.update("pods", finished, "status")
    assert used(env) == {"pods": "0", "count/pods": "1"}
    await env.create("pods", pod("b"))
    with pytest.raises(ApiError, match="requested: count/pods=1,pods=1, used: count/pods=2,pods=1"):
        await env.create("pods", pod("c"))


async def test_a_batch_fills_a_quota_and_the_rest_is_refused(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "30"}))
    results = await env.commit(*[created(pod(f"p{number}")) for number in range(50)])
    refused = [result for result in results if isinstance(result, ApiError)]
    assert (len(refused), used(env)) == (20, {"pods": "30"})
    assert {error.reason for error in refused} == {Reason.FORBIDDEN}
    retried = await env.commit(*[created(pod(f"p{number}")) for number in range(30)])
    assert {result.reason for result in retried if isinstance(result, ApiError)} == {
        Reason.ALREADY_EXISTS
    }


async def test_concurrent_writes_never_exceed_the_quota(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "10"}))
    results = await asyncio.gather(
        *(env.commit(created(pod(f"{a}-{b}")) , created(config_map(f"{a}-{b}"), "configmaps"))
          for a in range(6) for b in range(5))
    )  # fmt: skip
    admitted = [first for first, _ in results if not isinstance(first, ApiError)]
    assert (len(admitted), used(env)) == (10, {"pods": "10"})
    assert not [second for _, second in results if isinstance(second, ApiError)]


async def test_new_quota_applies_to_all_later_writes(env: RegistryLab) -> None:
    """Writes admitted before the quota are counted. Writes that arrive during its commit wait."""
    before = [env.commit(created(pod(f"a{number}"))) for number in range(5)]
    creation = env.create(QUOTAS, quota(hard={"pods": "7"}))
    after = [env.commit(created(pod(f"b{number}"))) for number in range(5)]
    await asyncio.gather(*before, creation, *after)
    assert used(env) == {"pods": "7"}
    assert env.cache.count("pods", "default") == 7


async def test_cancelled_write_does_not_release_its_reservation_early(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "1"}))
    first = asyncio.create_task(env.commit(created(pod("a"))))
    await asyncio.sleep(0)
    first.cancel()
    results = await asyncio.gather(*(env.commit(created(pod(f"b{n}"))) for n in range(3)))
    assert env.cache.count("pods", "default") == 1
    assert sum(isinstance(result, ApiError) for (result,) in results) >= 2


async def test_containers_must_specify_the_resources_that_a_quota_limits(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"limits.cpu": "2", "memory": "1Gi"}))
    incomplete_pod = pod("a")
    incomplete_pod.spec.containers.add(name="aside", image="i:1")
    incomplete_pod.spec.containers[1].resources.requests["memory"].string = "1Mi"
    for _ in range(2):
        with pytest.raises(ApiError) as refused:
            await env.create("pods", incomplete_pod)
        assert refused.value.message == (
            'pods "a" is forbidden: failed quota: team: must specify limits.cpu for: aside,main; '
            "memory for: main"
        )
    incomplete_pod.spec.resources.limits["cpu"].string = "1"
    await env.create("pods", incomplete_pod)


async def test_changed_limits_trigger_a_recount(env: RegistryLab) -> None:
    await env.create("configmaps", config_map())
    await env.create(QUOTAS, quota(hard={"pods": "2"}))
    await env.create("pods", pod_requesting("a", {"cpu": "1500m"}, {}))
    wanted = env.copy(QUOTAS, "team")
    wanted.spec.hard["cpu"].string = "1"
    wanted.spec.hard["configmaps"].string = "1"
    await env.update(QUOTAS, wanted)
    assert used(env) == {"pods": "1", "cpu": "1500m", "configmaps": "1"}
    with pytest.raises(ApiError, match="exceeded quota: team, requested: cpu=1m, used: cpu=1500m"):
        await env.create("pods", pod_requesting("b", {"cpu": "1m"}, {}))
    await env.delete(QUOTAS, "team")
    await env.create("pods", pod_requesting("b", {"cpu": "1m"}, {}))


async def test_a_resize_is_charged_the_difference(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"requests.cpu": "2"}))
    await env.create("pods", pod_requesting("a", {"cpu": "1"}, {"cpu": "1"}))
    for cpu, is_refused in (("3", True), ("2", False), ("1", False)):
        wanted = pod_requesting("a", {"cpu": cpu}, {"cpu": cpu})
        (result,) = await env.commit(
            Intent(IntentVerb.UPDATE, "pods", "default", "a", wanted, "resize")
        )
        assert isinstance(result, ApiError) is is_refused
        if is_refused:
            assert "requested: requests.cpu=2, used: requests.cpu=1" in str(result)
        else:
            assert used(env) == {"requests.cpu": cpu}


async def test_services_and_claims(env: RegistryLab) -> None:
    hard = {
        "services": "4", "services.nodeports": "2", "services.loadbalancers": "0",
        "persistentvolumeclaims": "2", "requests.storage": "3Gi",
        "fast.storageclass.storage.k8s.io/requests.storage": "1Gi",
    }  # fmt: skip
    await env.create(QUOTAS, quota(hard=hard))
    await env.create("services", service("a", type="NodePort"))
    with pytest.raises(ApiError, match=r"requested: services\.loadbalancers=1"):
        await env.create("services", service("b", type="LoadBalancer"))
    cluster_ip_service = await env.create("services", service("b"))
    await env.create("services", service("c", type="NodePort"))
    updated = env.copy("services", "b")
    updated.spec.type = "NodePort"
    with pytest.raises(ApiError, match=r"requested: services\.nodeports=1"):
        await env.update("services", updated)
    assert env.get("services", "b") == cluster_ip_service.message
    fast = claim("fast", "1Gi")
    fast.spec.storageClassName = "fast"
    await env.create("persistentvolumeclaims", fast)
    await env.create("persistentvolumeclaims", claim("slow", "2Gi"))
    assert used(env) == {
        "services": "4", "services.nodeports": "2", "services.loadbalancers": "0",
        "persistentvolumeclaims": "2", "requests.storage": "3Gi",
        "fast.storageclass.storage.k8s.io/requests.storage": "1Gi",
    }  # fmt: skip
    await env.delete("services", "c")
    assert used(env)["services.nodeports"] == "1"
    await env.update("services", updated)


SCOPES = [
    ({"scopes": ["BestEffort"]}, {"best", "ending"}),
    ({"scopes": ["NotBestEffort"]}, {"sized", "high"}),
    ({"scopes": ["Terminating"]}, {"ending"}),
    ({"scopes": ["NotTerminating", "BestEffort"]}, {"best"}),
    ({"priority": ("In", ["high"])}, {"high"}),
    ({"priority": ("NotIn", ["high"])}, {"best", "sized", "ending"}),
    ({"priority": ("Exists", [])}, {"high"}),
    ({"priority": ("DoesNotExist", [])}, {"best", "sized", "ending"}),
]
"""Quota scopes, each with the names of the test's pods that it matches."""


@pytest.mark.parametrize(("scope_spec", "names"), SCOPES)
async def test_scopes(env: RegistryLab, scope_spec: dict[str, Any], names: set[str]) -> None:
    important = scheduling.PriorityClass(value=5)
    important.metadata.name = "high"
    await env.create("priorityclasses.scheduling.k8s.io", important)
    if "priority" in scope_spec:
        operator, values = scope_spec["priority"]
        term = {"scopeName": "PriorityClass", "operator": operator, "values": values}
        scope_spec = {"scopeSelector": {"matchExpressions": [term]}}
    await env.create(QUOTAS, quota(hard={"pods": "9"}, **scope_spec))
    pods = {name: pod(name) for name in ("best", "ending")}
    pods |= {name: pod_requesting(name, {"cpu": "1"}, {}) for name in ("sized", "high")}
    pods["ending"].spec.activeDeadlineSeconds = 60
    pods["high"].spec.priorityClassName = "high"
    for new_pod in pods.values():
        await env.create("pods", new_pod)
    assert used(env) == {"pods": str(len(names))}


async def test_pod_stuck_past_its_grace_period_is_not_charged(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "1"}))
    await env.create("nodes", core.Node(metadata={"name": "n1"}))
    await env.create("pods", pod("lost", node="n1"))
    await env.delete("pods", "lost", grace_period_s=10)
    with pytest.raises(ApiError, match="exceeded quota"):
        await env.create("pods", pod("next"))
    env.now += 21
    await env.create("pods", pod("next"))
    assert used(env) == {"pods": "1"}


async def test_dry_run_is_checked_but_not_charged(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "1"}))
    for _ in range(3):
        (result,) = await env.commit(created(pod("a")), dry_run=True)
        assert not isinstance(result, ApiError)
    await env.create("pods", pod("a"))
    (result,) = await env.commit(created(pod("b")), dry_run=True)
    assert isinstance(result, ApiError)


async def test_a_repeated_request_gets_the_original_result(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "1"}))
    attempts = [await env.commit(created(pod("a")), request_id=b"1" * 16) for _ in range(2)]
    (first,), (second,) = attempts
    assert not isinstance(first, ApiError)
    assert not isinstance(second, ApiError)
    assert first.revision == second.revision
    refused = [await env.commit(created(pod("b")), request_id=b"2" * 16)]
    await env.delete("pods", "a")
    refused.append(await env.commit(created(pod("b")), request_id=b"2" * 16))
    assert [isinstance(result, ApiError) for (result,) in refused] == [True, True]


async def test_unparsable_pod_status_is_not_counted(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"cpu": "2"}))
    await env.create("pods", pod_requesting("a", {"cpu": "1"}, {}))
    invalid = env.copy("pods", "a")
    status = invalid.status.containerStatuses.add(name="main")
    status.resources.requests["cpu"].string = "plenty"
    await env.commit(
        Intent(IntentVerb.UPDATE, "pods", "default", "a", invalid, "status", owns_message=True)
    )
    assert "plenty" in str(env.get("pods", "a").status)
    await env.create("pods", pod_requesting("b", {"cpu": "1"}, {}))
    assert used(env) == {"cpu": "2"}


async def test_status_written_by_a_client_is_corrected(env: RegistryLab) -> None:
    await env.create(QUOTAS, quota(hard={"pods": "3"}))
    tampered = env.copy(QUOTAS, "team")
    tampered.status.hard.get("pods").string = "9"
    written = (await env.update(QUOTAS, tampered, "status")).message.status
    assert written.hard.get("pods").string == "9"
    await env.create("pods", pod("a"))
    status = env.get(QUOTAS, "team").status
    assert (status.hard.get("pods").string, status.used.get("pods").string) == ("3", "1")


async def test_refreshing_a_written_quota_keeps_its_warnings(env: RegistryLab) -> None:
    """The registry replaces the object in the result of a write with its latest cached version."""
    entry = await env.create(QUOTAS, quota(hard={"pods": "1"}))
    result = WriteResult(entry, entry.revision, ("a policy's warning",))
    assert env.registry._with_latest_object(result) == result
