"""Tests for the conditions of pods and nodes, and for scheduling gates.

A node agent's status write must preserve the conditions and resources that others have set.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_node
from holdfast.api.objects import readiness
from holdfast.control.registry import Intent, IntentVerb
from tests.support.registry import RegistryLab, node, pod

NODE = for_node("n1")


async def running_pod(cluster: RegistryLab) -> core.Pod:
    """Return a running pod as its node last read it, with conditions that others own."""
    await cluster.create("pods", pod("web", node="n1"))
    node_copy = cluster.copy("pods", "web")
    node_copy.status.phase = "Running"
    for kind in ("Ready", "PodScheduled", "example.com/ok"):
        node_copy.status.conditions.add(type=kind, status="False")
    await cluster.update("pods", node_copy, "status")
    return cluster.copy("pods", "web")


async def report_as_node(cluster: RegistryLab, reported: core.Pod) -> dict[str, str]:
    """Write `reported` as the pod's status on behalf of its node.

    Return the stored conditions by type.
    """
    intent = Intent(IntentVerb.UPDATE, "pods", "default", "web", reported, "status")
    (result,) = await cluster.registry.commit([intent], NODE)
    assert not isinstance(result, ApiError), result
    return {
        condition.type: condition.status
        for condition in cluster.get("pods", "web").status.conditions
    }


async def test_pod_scheduled_gets_the_generation_that_the_agent_observed(env: RegistryLab) -> None:
    node_copy = await running_pod(env)
    node_copy.status.observedGeneration = 1
    await report_as_node(env, node_copy)
    conditions = env.get("pods", "web").status.conditions
    assert readiness.condition(conditions, "PodScheduled").observedGeneration == 1


async def test_an_agent_does_not_change_conditions_owned_by_others(env: RegistryLab) -> None:
    node_copy = await running_pod(env)
    patched = env.copy("pods", "web")
    patched.status.conditions[2].status = "True"
    patched.status.conditions.add(type="example.com/new", status="True")
    await env.update("pods", patched, "status")
    node_copy.status.conditions[0].status = "True"  # The other conditions keep their stale values.
    wanted = {
        "Ready": "True",
        "PodScheduled": "False",
        "example.com/ok": "True",
        "example.com/new": "True",
    }
    assert await report_as_node(env, node_copy) == wanted
    del node_copy.status.conditions[1:]
    revision = env.cache.revision
    assert await report_as_node(env, node_copy) == wanted
    assert env.cache.revision == revision, "omitting the others' conditions must write nothing"


async def test_agent_overwrites_disruption_target_only_with_its_own_reason(
    env: RegistryLab,
) -> None:
    node_copy = await running_pod(env)
    kind = "DisruptionTarget"
    updated = env.copy("pods", "web")
    updated.status.conditions.add(type=kind, status="True", reason="DeletionByTaintManager")
    await env.update("pods", updated, "status")
    node_copy.status.conditions.add(type=kind, status="False", reason="DeletionByTaintManager")
    assert (await report_as_node(env, node_copy))[kind] == "True", "the stale copy must be ignored"
    node_copy.status.conditions[-1].reason = "TerminationByKubelet"
    await report_as_node(env, node_copy)
    condition = readiness.condition(env.get("pods", "web").status.conditions, kind)
    assert (condition.status, condition.reason) == ("False", "TerminationByKubelet")


async def test_condition_type_must_be_a_valid_name(env: RegistryLab) -> None:
    node_copy = await running_pod(env)
    node_copy.status.conditions[2].type = "not a name"
    with pytest.raises(ApiError, match=r"status.conditions\[2\].type: Invalid value") as refused:
        await env.update("pods", node_copy, "status")
    assert refused.value.reason is Reason.INVALID


async def test_pod_with_scheduling_gates_is_marked_gated_and_cannot_be_bound(
    env: RegistryLab,
) -> None:
    gated = pod("web")
    gated.spec.schedulingGates.add(name="example.com/budget")
    entry = await env.create("pods", gated)
    (condition,) = entry.message.status.conditions
    assert (condition.type, condition.status, condition.reason) == (
        "PodScheduled",
        "False",
        "SchedulingGated",
    )
    node = core.Node()
    node.metadata.name = "n1"
    await env.create("nodes", node)
    binding = env.copy("pods", "web")
    binding.spec.nodeName = "n1"
    with pytest.raises(ApiError, match="it has scheduling gates"):
        await env.update("pods", binding, "binding")
    gated.metadata.name, gated.spec.nodeName = "placed", "n1"
    with pytest.raises(ApiError, match="cannot be set until all schedulingGates have been cleared"):
        await env.create("pods", gated)


async def report_node_resources(cluster: RegistryLab, *resources: str) -> core.NodeStatus:
    """Report one unit of each resource on behalf of the node n1, and return its stored status."""
    reported = node()
    reported.status.conditions.add(type="Ready", status="True")
    for name in resources:
        reported.status.capacity.get_or_create(name).string = "1"
        reported.status.allocatable.get_or_create(name).string = "1"
    await cluster.registry.commit(
        [Intent(IntentVerb.UPDATE, "nodes", "", "n1", reported, "status")], NODE
    )
    return cluster.copy("nodes", "n1", "").status


async def test_an_agent_preserves_node_status_added_by_others(env: RegistryLab) -> None:
    await env.create("nodes", node())
    await report_node_resources(env, "cpu", "a.io/gpu")
    patched = env.copy("nodes", "n1", "")
    patched.status.capacity.get_or_create("a.io/dongle").string = "4"
    patched.status.conditions.add(type="KernelDeadlock", status="False")
    await env.update("nodes", patched, "status")
    status = await report_node_resources(env, "cpu")  # The GPU that the agent reported is removed.
    assert [condition.type for condition in status.conditions] == ["Ready", "KernelDeadlock"]
    for resources in (status.capacity, status.allocatable):
        assert {name: amount.string for name, amount in resources.items()} == {
            "cpu": "1",
            "a.io/dongle": "4",
        }
    patched = env.copy("nodes", "n1", "")
    del patched.status.capacity["a.io/dongle"]
    written = (await env.update("nodes", patched, "status")).message
    assert (list(written.status.allocatable), dict(written.metadata.annotations)) == (["cpu"], {})
