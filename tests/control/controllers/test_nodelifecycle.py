"""Tests for the node lifecycle controller: condition taints, taint-based eviction and Events.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. With
`agents=False`, no simulated node agent binds, starts or terminates pods meanwhile.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.api.objects.taints import LEASE_OVER
from holdfast.control.controllers.nodelifecycle import NodeLifecycleController
from holdfast.control.controllers.replicaset import ReplicaSetController
from tests.support.node_failures import UNREACHABLE, mark_unreachable, taints
from tests.support.objects import pod, replica_set
from tests.support.world import World


async def start_with_pods(world: World, *pods: dict[str, Any]) -> None:
    """Start the controllers, and run the given pods and a ReplicaSet with two replicas."""
    world.start(NodeLifecycleController(), ReplicaSetController())
    for manifest in pods:
        await world.create("pods", manifest)
    await world.create("replicasets.apps", replica_set(replicas=2))
    await world.settle()


async def test_node_taints_follow_its_status(world: World) -> None:
    world.start(NodeLifecycleController())
    await world.create("nodes", {"metadata": {"name": "n2"}})
    await world.settle()
    assert taints(world, "n2") == [("not-ready", "NoSchedule")]
    await world.ready("n2", "False")
    await world.settle()
    assert taints(world, "n2") == [("not-ready", "NoSchedule"), ("not-ready", "NoExecute")]
    await world.ready("n2", "True")
    await world.change("nodes", "n2", lambda n: setattr(n.spec, "unschedulable", True))
    await world.settle()
    assert taints(world, "n2") == [("unschedulable", "NoSchedule")]


async def test_a_node_that_cannot_enforce_policy_keeps_its_pods(world: World) -> None:
    world.start(NodeLifecycleController())
    await world.create("nodes", {"metadata": {"name": "n2"}})

    async def not_ready(reason: str) -> list[str]:
        def report(node: core.Node) -> None:
            readiness.set_condition(node.status.conditions, "Ready", "False", world.now, reason)

        await world.change("nodes", "n2", report, "status")
        await world.settle()
        return [effect for _, effect in taints(world, "n2")]

    assert await not_ready(readiness.POLICY_NOT_ENFORCED) == ["NoSchedule"]
    assert await not_ready("KubeletNotReady") == ["NoSchedule", "NoExecute"]


async def test_pressure_taint_is_removed_when_the_pressure_ends(world: World) -> None:
    world.start(NodeLifecycleController())
    await world.create("nodes", {"metadata": {"name": "n2"}})

    async def set_pressure(value: str) -> None:
        def set_conditions(node: core.Node) -> None:
            del node.status.conditions[:]
            node.status.conditions.add(type="Ready", status="True")
            condition = node.status.conditions.add(type="DiskPressure", status=value)
            condition.lastTransitionTime.seconds = int(world.now)

        await world.change("nodes", "n2", set_conditions, "status")
        await world.settle()

    await set_pressure("True")
    assert taints(world, "n2") == [("disk-pressure", "NoSchedule")]
    await set_pressure("False")
    assert taints(world, "n2") == []


async def test_bare_pod_becomes_unready_and_is_evicted_after_five_minutes(world: World) -> None:
    await start_with_pods(world, pod("bare", {"app": "bare"}))
    await mark_unreachable(world)
    await world.settle(agents=False)
    assert not readiness.pod_ready(world.get("pods", "bare"))
    assert not world.get("pods", "bare").metadata.HasField("deletionTimestamp")
    await world.wait(300, agents=False)
    assert world.get("pods", "bare").metadata.HasField("deletionTimestamp")


async def test_tolerations_are_honoured(world: World) -> None:
    toleration = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
    for_ever = pod("ever", {"app": "ever"}, tolerations=[toleration])
    a_minute = pod("minute", {"app": "m"}, tolerations=[{**toleration, "tolerationSeconds": 60}])
    await start_with_pods(world, for_ever, a_minute)
    await mark_unreachable(world)
    await world.settle()
    assert world.get("pods", "minute") is not None
    await world.wait(61)
    minute = world.get("pods", "minute")
    assert minute.metadata.HasField("deletionTimestamp")
    condition = readiness.condition(minute.status.conditions, "DisruptionTarget")
    assert (condition.status, condition.reason) == ("True", "DeletionByTaintManager")
    await world.wait(10_000)
    assert world.get("pods", "ever") is not None


async def test_node_that_returns_keeps_the_pods_that_tolerated_the_taint(world: World) -> None:
    await start_with_pods(world, pod("bare", {"app": "bare"}))
    await mark_unreachable(world)
    await world.settle(agents=False)
    await world.change("nodes", "n1", lambda n: n.spec.ClearField("taints"))
    await world.ready("n1", "True")
    await world.wait(1000)
    assert world.get("pods", "bare") is not None


async def test_pods_of_a_deleted_node_are_deleted(world: World) -> None:
    await start_with_pods(
        world, pod("bare", {"app": "bare"}), pod("early", {"app": "e"}, nodeName="n9")
    )
    await world.delete("nodes", "n1")
    await world.settle(agents=False)
    assert world.get("pods", "bare") is not None, "a new pod gets time for its node to register"
    await world.wait(41)
    assert world.get("pods", "bare") is None
    assert world.get("pods", "early") is None


async def test_readiness_changes_record_node_and_pod_events(world: World) -> None:
    """The reasons and messages match those of Kubernetes, because users filter on them."""
    world.start(NodeLifecycleController())
    await world.create("pods", pod("alone"))
    await world.settle()
    assert not world.events
    await mark_unreachable(world)
    await world.settle(agents=False)
    await world.ready("n1", "True")
    await world.settle(agents=False)
    assert world.events == [
        ("NodeNotReady", "Node n1 status is now: NodeNotReady"),
        ("NodeNotReady", "Node is not ready"),
        ("NodeReady", "Node n1 status is now: NodeReady"),
    ]


async def test_lease_over_taint_is_removed_from_a_ready_node(world: World) -> None:
    """The taint marks an unreachable node whose lease has expired."""
    world.start(NodeLifecycleController())
    await world.ready("n1", "True")
    await world.change(
        "nodes", "n1", lambda n: n.spec.taints.add(key=LEASE_OVER, effect="NoSchedule")
    )
    await world.settle()
    assert taints(world) == []
