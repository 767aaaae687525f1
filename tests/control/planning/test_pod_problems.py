"""Tests for the sentences with which `holdfast why` describes bound pods and workloads.

`holdfast why` is the CLI command that explains what is wrong with an object.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.planning import pod_problems, workloads
from holdfast.control.planning.event_history import latest_warnings
from tests.support.objects import deployment, pod
from tests.support.world import World

READY = {"conditions": [{"type": "Ready", "status": "True"}]}


def container(**state: Any) -> dict[str, Any]:
    return {"containerStatuses": [{"name": "main", **state}]}


def waiting_state(reason: str, message: str = "") -> dict[str, Any]:
    return {"state": {"waiting": {"reason": reason, "message": message}}}


def terminated_state(code: int, **extra: Any) -> dict[str, Any]:
    """Return the state of a container that exited with `code`."""
    return {"terminated": {"exitCode": code, **extra}}


CASES: list[tuple[dict[str, Any], dict[str, str], str]] = [
    ({"phase": "Running", **READY}, {}, ""),
    ({"phase": "Succeeded"}, {}, "it has completed: every container ended with exit code 0"),
    (
        {"phase": "Failed", "reason": "Evicted", "message": "The node was low on memory."}, {},
        "it ended as Evicted: The node was low on memory.",
    ),
    (
        {"phase": "Failed", **container(state=terminated_state(3, message="no such table\n"))}, {},
        'main ended with exit code 3; its last message: "no such table"',
    ),
    (
        container(**waiting_state("ImagePullBackOff", "Back-off")), {"Failed": "manifest unknown"},
        'the image "web:1" of container main cannot be pulled: manifest unknown',
    ),
    (
        container(**waiting_state("CrashLoopBackOff"), lastState=terminated_state(137),
                  restartCount=4), {},
        "container main ended with exit code 137 (signal 9); it was restarted 4 times and will be "
        "again",
    ),
    (
        container(
            **waiting_state("CrashLoopBackOff"), restartCount=1,
            lastState=terminated_state(137, reason="OOMKilled"),
        ),
        {},
        "container main was killed because it used more memory than its limit allows; it was "
        "restarted once and will be again",
    ),
    (
        container(**waiting_state("CreateContainerConfigError", 'secret "keys" not found')), {},
        'container main cannot be created (CreateContainerConfigError): secret "keys" not found',
    ),
    (
        container(**waiting_state("ContainerCreating")), {"FailedMount": 'configmap "x" not found'},
        'its volumes cannot be mounted: configmap "x" not found',
    ),
    (
        container(state={"running": {}}, started=True),
        {"Unhealthy": "Readiness probe failed: HTTP 500"},
        "container main runs, but its readiness probe failed: HTTP 500",
    ),
    (
        container(state={"running": {}}, started=False), {"Unhealthy": "Readiness probe failed: x"},
        "container main runs, and has not passed its startup probe yet",
    ),
    ({"phase": "Pending"}, {}, "n1 is starting it"),
]  # fmt: skip


def decode(tree: dict[str, Any], message: type[Any] = core.Pod) -> Any:
    decoded, causes = codec.from_json(message, tree)
    assert not causes
    return decoded


NODE = decode({"metadata": {"name": "n1"}, "status": READY}, core.Node)


@pytest.mark.parametrize(("status", "warning_events", "sentence"), CASES)
def test_states(status: dict[str, Any], warning_events: dict[str, str], sentence: str) -> None:
    """`warning_events` holds the messages of the pod's warning Events, by reason."""
    message = decode({**pod("p", nodeName="n1"), "status": status})
    assert pod_problems.describe(message, NODE, warning_events) == ([sentence] if sentence else [])


def test_node_problems_deletion_and_readiness_gates() -> None:
    message = decode({**pod("p", nodeName="n1", readinessGates=[{"conditionType": "lb"}])})
    assert pod_problems.describe(message, None, {}) == ['its node "n1" is gone']
    lost = decode({"metadata": {"name": "n1"}, "status": {"conditions": []}}, core.Node)
    assert pod_problems.describe(message, lost, {}) == ["its node n1 is not ready"]
    (problem,) = pod_problems.describe(message, NODE, {})
    assert problem == "it waits for a controller to set its condition lb"
    message.metadata.deletionTimestamp.seconds = 1
    message.metadata.deletionGracePeriodSeconds = 30
    (problem,) = pod_problems.describe(message, NODE, {})
    assert problem == "it is being deleted: its containers have 30 s to end"
    message.metadata.finalizers.append("example.com/keep")
    assert (
        "finalizers to be removed: example.com/keep" in pod_problems.describe(message, NODE, {})[0]
    )


def test_an_init_container_keeps_the_others_waiting() -> None:
    tree = pod("p", nodeName="n1", initContainers=[{"name": "first", "image": "x"}])
    running = {"name": "first", "state": {"running": {}}}
    status = {"initContainerStatuses": [running], **container(**waiting_state("PodInitializing"))}
    (problem,) = pod_problems.describe(decode({**tree, "status": status}), NODE, {})
    assert problem == "init container first is running; the others start when it is done"


async def describe_workload(world: World, resource: str, name: str) -> list[str]:
    entry = world.cache.get(resource, "default", name)
    assert entry is not None
    return workloads.describe(world.cache, entry)


async def test_workloads() -> None:
    world = await World().boot()
    await world.create("deployments.apps", deployment(2, paused=True))
    assert (await describe_workload(world, "deployments.apps", "web"))[0].startswith(
        "its rollout is paused"
    )

    def set_replica_failure(message: Any) -> None:
        message.status.conditions.add(
            type="ReplicaFailure", status="True", message='exceeded quota "small"'
        )

    await world.change("deployments.apps", "web", lambda d: setattr(d.spec, "paused", False))
    await world.change("deployments.apps", "web", set_replica_failure, "status")
    assert await describe_workload(world, "deployments.apps", "web") == [
        'its pods cannot be created: exceeded quota "small"'
    ]


async def test_statefulset_pods_wait_for_their_predecessors() -> None:
    world = await World().boot()
    tree = deployment(3)
    await world.create("statefulsets.apps", {**tree, "spec": {**tree["spec"], "serviceName": "s"}})
    assert "it comes next" in workloads.explain_missing_member(world.cache, "default", "web-0")
    await world.create("pods", pod("web-0"))
    (sentence,) = await describe_workload(world, "statefulsets.apps", "web")
    assert (
        sentence == "its pods are created in order: those after web-0 wait until that one is ready"
    )
    assert sentence in workloads.explain_missing_member(world.cache, "default", "web-2")
    assert not workloads.explain_missing_member(world.cache, "default", "web-3")


async def test_the_newest_warning_of_each_reason() -> None:
    world = await World().boot()
    involved = {"kind": "Pod", "name": "p", "namespace": "default", "uid": "u"}
    for name, time, type_ in (("a", 1, "Warning"), ("b", 3, "Warning"), ("c", 5, "Normal")):
        tree = {
            "metadata": {"name": name, "namespace": "default"}, "involvedObject": involved,
            "reason": "Unhealthy", "message": name, "type": type_,
            "lastTimestamp": f"2027-01-01T00:00:0{time}Z",
        }  # fmt: skip
        await world.create("events", tree)
    assert latest_warnings(world.cache, "u") == {"Unhealthy": "b"}


def test_a_pull_is_named_until_it_ends() -> None:
    message = decode({**pod("p", nodeName="n1"), "status": {"phase": "Pending"}})
    (main,) = message.spec.containers
    pulling, pulled = core.Event(reason="Pulling"), core.Event(reason="Pulled")
    for event in (pulling, pulled):
        event.involvedObject.fieldPath = f"spec.containers{{{main.name}}}"
    during = pod_problems.describe(message, NODE, {}, [pulling])
    assert during == [f'n1 is pulling the image "{main.image}"']
    assert pod_problems.describe(message, NODE, {}, [pulled, pulling]) == ["n1 is starting it"]


def test_the_stopped_sidecar_of_a_failed_pod_is_not_its_fault() -> None:
    failed = core.Pod()
    failed.spec.containers.add(name="main")
    failed.spec.initContainers.add(name="side", restartPolicy="Always")
    failed.status.phase = "Failed"
    failed.status.containerStatuses.add(name="main").state.terminated.exitCode = 1
    failed.status.initContainerStatuses.add(name="side").state.terminated.exitCode = 143
    assert pod_problems.status_problem(failed).cause == "container main ended with exit code 1"
