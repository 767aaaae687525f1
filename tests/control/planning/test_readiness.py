"""Test the definition of ready, in progress and failed, on an in-memory cluster."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers import create_controllers
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from tests.support.objects import deployment, pod, replica_set
from tests.support.plans import state
from tests.support.world import World

DEPLOYMENTS = "deployments.apps"


@pytest.fixture
async def world() -> World:
    cluster = await World().boot()
    await cluster.node()
    cluster.start(*create_controllers())
    return cluster


async def break_pods(world: World, reason: str, restarts: int = 0, ended_s_ago: int = 0) -> None:
    def change(message: Any) -> None:
        message.status.ClearField("conditions")
        message.status.ClearField("containerStatuses")
        status = message.status.containerStatuses.add(name="main", restartCount=restarts)
        status.state.waiting.reason = reason
        if restarts:
            status.lastState.terminated.exitCode = 3
            status.lastState.terminated.finishedAt.seconds = int(world.now) - ended_s_ago

    for item in world.all("pods"):
        await world.change("pods", item.metadata.name, change, "status")
    await world.settle(agents=False)


@pytest.mark.parametrize(
    ("reason", "restarts", "ended_s_ago", "waited_s", "expected"),
    [
        ("ContainerCreating", 0, 0, 600, "in progress"),
        ("ImagePullBackOff", 0, 0, 2, "in progress"),
        ("ImagePullBackOff", 0, 0, 20, "failed"),
        ("CreateContainerConfigError", 0, 0, 20, "failed"),
        ("CrashLoopBackOff", 1, 0, 20, "in progress"),
        ("CrashLoopBackOff", 2, 0, 0, "failed"),
        ("CrashLoopBackOff", 9, 30, 20, "in progress"),
    ],
)
async def test_only_lasting_problems_fail(
    world: World, reason: str, restarts: int, ended_s_ago: int, waited_s: int, expected: str
) -> None:
    await world.create(DEPLOYMENTS, deployment(1))
    await world.settle()
    assert state(world, DEPLOYMENTS) == "ready"
    await break_pods(world, reason, restarts, ended_s_ago)
    assert state(world, DEPLOYMENTS, waited_s=waited_s).startswith(f"{expected}: pod web-")


@pytest.mark.parametrize(
    ("has_probe", "restarts", "ran_s", "expected"),
    [
        (True, 0, 0, "ready"),
        (False, 0, 2, "in progress"),
        (False, 0, 3, "ready"),
        (True, 1, 9, "in progress"),
        (True, 1, 10, "ready"),
    ],
)
async def test_a_container_without_a_probe_or_after_a_restart_must_run_for_a_while(
    world: World, has_probe: bool, restarts: int, ran_s: int, expected: str
) -> None:
    probe = {"readinessProbe": {"tcpSocket": {"port": 80}}} if has_probe else {}
    await world.create("pods", pod("web", containers=[{"name": "main", "image": "web", **probe}]))
    await world.settle()

    def start(message: Any) -> None:
        message.status.ClearField("containerStatuses")
        status = message.status.containerStatuses.add(name="main", restartCount=restarts)
        status.ready, status.state.running.startedAt.seconds = True, int(world.now) - ran_s

    await world.change("pods", "web", start, "status")
    assert state(world, "pods").partition(":")[0] == expected


async def test_the_pods_of_an_old_revision_do_not_fail_a_rollout(world: World) -> None:
    await world.create(DEPLOYMENTS, deployment(1))
    await world.settle()
    await break_pods(world, "CrashLoopBackOff", 5)
    await world.change(
        DEPLOYMENTS, "web", lambda d: setattr(d.spec.template.spec.containers[0], "image", "web:2")
    )
    assert state(world, DEPLOYMENTS) == "in progress: its controller has not seen the change yet"
    await world.settle(agents=False)
    assert state(world, DEPLOYMENTS, waited_s=60).startswith("in progress")


async def test_a_quota_fails_a_workload_that_does_not_advance(world: World) -> None:
    resource = "replicasets.apps"
    await world.create(resource, replica_set())

    def reject(message: Any) -> None:
        message.status.observedGeneration = 1
        message.status.conditions.add(type="ReplicaFailure", status="True", message="over quota")

    await world.change(resource, "web", reject, "status")
    assert state(world, resource) == "in progress: its pods cannot be created: over quota"
    assert state(world, resource, waited_s=20) == "failed: its pods cannot be created: over quota"


async def test_an_unschedulable_pod_fails_unless_a_node_is_joining(world: World) -> None:
    await world.create("pods", pod("web"))

    def reject(message: Any) -> None:
        message.status.conditions.add(
            type="PodScheduled", status="False", reason="Unschedulable", message="no room"
        )

    await world.change("pods", "web", reject, "status")
    assert state(world, "pods", waited_s=5) == "in progress: no node can take it: no room"
    assert state(world, "pods", waited_s=20) == "failed: no node can take it: no room"
    await world.node("n2", ready="False")
    assert state(world, "pods", waited_s=20).startswith("in progress")


async def test_a_service_waits_for_the_proxies_and_for_its_new_selector(world: World) -> None:
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
    await world.create(
        "services", {"metadata": {"name": "web", "namespace": "default"}, "spec": spec}
    )
    await world.create(DEPLOYMENTS, deployment(1))
    await world.settle()
    assert "have not programmed" in state(world, "services", programmed=0)
    assert state(world, "services") == "ready"
    await world.change("services", "web", lambda s: s.spec.selector.update(app="other"))
    assert state(world, "services").startswith("in progress: it has no endpoints")


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (None, "ready"),
        ({"conditions": [7, {"type": []}], "observedGeneration": "x"}, "ready"),
        ({"observedGeneration": 1}, "in progress"),
        ({"conditions": [{"type": "Reconciling", "status": "True"}]}, "in progress"),
        ({"conditions": [{"type": "Stalled", "status": "True"}]}, "failed"),
        (
            {"conditions": [{"type": "Stalled", "status": "True"}], "observedGeneration": 1},
            "in progress",
        ),
        ({"conditions": [{"type": "Ready", "status": "False"}]}, "in progress"),
        (
            {"conditions": [{"type": "Ready", "status": "True", "observedGeneration": 1}]},
            "in progress",
        ),
        ({"conditions": [{"type": "Ready", "status": "True"}], "observedGeneration": 2}, "ready"),
    ],
)
def test_custom_resources_follow_kstatus(status: Any, expected: str) -> None:
    generic.follow_status(status, 2, "", diagnosis := Diagnosis())
    states = {"ready": None, "in progress": ProblemState.IN_PROGRESS, "failed": ProblemState.FAILED}
    assert getattr(diagnosis.obstacle(), "state", None) is states[expected]
