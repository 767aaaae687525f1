"""Tests for the fields that admission sets on a pod from its PriorityClass and RuntimeClass.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.node.v1 import node_pb2 as node
from holdfast.api.scheduling.v1 import scheduling_pb2 as scheduling
from holdfast.control.registry.strategies.classes import PRIORITIES, RUNTIMES
from tests.support.registry import RegistryLab, pod


def pod_with(name: str, **spec: Any) -> core.Pod:
    """Return a pod with these spec fields."""
    message = pod(name)
    message.spec.MergeFrom(core.PodSpec(**spec))
    return message


async def priority(cluster: RegistryLab, name: str, value: int, **extra: Any) -> None:
    """Create a PriorityClass."""
    priority_class = scheduling.PriorityClass(
        metadata=meta.ObjectMeta(name=name), value=value, **extra
    )
    await cluster.create(PRIORITIES, priority_class)


async def create_runtime_class(cluster: RegistryLab, name: str) -> node.RuntimeClass:
    """Create a RuntimeClass with an overhead and scheduling constraints."""
    runtime_class = node.RuntimeClass(metadata=meta.ObjectMeta(name=name), handler="runc")
    runtime_class.overhead.podFixed["memory"].string = "64Mi"
    runtime_class.scheduling.nodeSelector["sandboxed"] = "yes"
    runtime_class.scheduling.tolerations.add(key="sandboxed", operator="Exists")
    await cluster.create(RUNTIMES, runtime_class)
    return runtime_class


async def test_priority_is_resolved_from_the_priority_class(env: RegistryLab) -> None:
    await priority(env, "batch", -5, preemptionPolicy="Never")
    spec = (await env.create("pods", pod_with("a", priorityClassName="batch"))).message.spec
    assert (spec.priority, spec.preemptionPolicy) == (-5, "Never")
    critical = pod_with("b", priorityClassName="system-node-critical")
    spec = (await env.create("pods", critical)).message.spec
    assert (spec.priority, spec.preemptionPolicy) == (2_000_001_000, "PreemptLowerPriority")
    spec = (await env.create("pods", pod("c"))).message.spec
    assert (spec.HasField("priority"), spec.priority) == (True, 0)
    assert spec.preemptionPolicy == "PreemptLowerPriority"


async def test_empty_preemption_policy_is_rejected(env: RegistryLab) -> None:
    with pytest.raises(ApiError, match="preemptionPolicy"):
        await priority(env, "batch", 1, preemptionPolicy="")


async def test_default_class_applies_from_the_next_pod_on(env: RegistryLab) -> None:
    """A new default class applies although pods with the same spec share a cached validation."""
    await env.create("pods", pod("before"))
    await priority(env, "usual", 7, globalDefault=True)
    spec = (await env.create("pods", pod("after"))).message.spec
    assert (spec.priorityClassName, spec.priority) == ("usual", 7)
    await env.delete(PRIORITIES, "usual", "")
    assert not (await env.create("pods", pod("again"))).message.spec.priority


async def test_runtime_class_sets_overhead_and_scheduling(env: RegistryLab) -> None:
    await create_runtime_class(env, "sandboxed")
    spec = (await env.create("pods", pod_with("a", runtimeClassName="sandboxed"))).message.spec
    assert spec.overhead["memory"].string == "64Mi"
    assert dict(spec.nodeSelector) == {"sandboxed": "yes"}
    assert [item.key for item in spec.tolerations] == ["sandboxed"]


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        ({"priorityClassName": "none"}, "no PriorityClass with name none was found"),
        ({"priority": 5}, "spec.priority is 5, but its priority class gives it 0"),
        ({"preemptionPolicy": "Never"}, "spec.preemptionPolicy is Never"),
        ({"runtimeClassName": "none"}, 'RuntimeClass "none" not found'),
        ({"overhead": {"cpu": meta.Quantity(string="1")}}, "spec.overhead does not match"),
        (
            {"runtimeClassName": "sandboxed", "nodeSelector": {"sandboxed": "no"}},
            "its RuntimeClass needs nodes with sandboxed=yes",
        ),
    ],
)
async def test_pod_that_contradicts_its_classes_is_forbidden(
    env: RegistryLab, spec: dict[str, Any], why: str
) -> None:
    await create_runtime_class(env, "sandboxed")
    with pytest.raises(ApiError, match=why) as refused:
        await env.create("pods", pod_with("a", **spec))
    assert refused.value.reason is Reason.FORBIDDEN


async def test_resolved_fields_survive_a_repeated_manifest(env: RegistryLab) -> None:
    await priority(env, "high", 9)
    message = pod_with("a", priorityClassName="high")
    before = await env.create("pods", message)
    assert (await env.update("pods", message)).message.spec == before.message.spec


async def test_pod_of_another_scheduler_names_it_in_a_condition(env: RegistryLab) -> None:
    status = (await env.create("pods", pod_with("a", schedulerName="mine"))).message.status
    (condition,) = status.conditions
    assert (condition.type, condition.status) == ("PodScheduled", "False")
    assert condition.message == 'the scheduler "mine" has not chosen a node yet'
