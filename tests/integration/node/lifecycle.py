"""Scenarios for probes, hooks, sidecars, scheduling and readiness gates, and termination.

Each scenario is an integration test that takes a one-node cluster with real containers as `world`.
`tests.integration.node.scenarios` runs them.
"""

from __future__ import annotations

import json
from typing import Any

from grpc_health.v1 import health_pb2
from grpc_health.v1.health import aio as health_aio

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds.columns import pods as columns
from holdfast.api.objects import conditions
from holdfast.api.transport import servicers
from holdfast.api.transport.server import GrpcServer
from tests.integration.node.harness import (
    SLEEP,
    ScenarioCluster,
    container,
    first_container,
    pod,
    ready,
    until,
)


def exec_probe(*command: str) -> dict[str, Any]:
    """Return a probe that runs every second. On a busy host, an exec exceeds the default 1 s."""
    return {"exec": {"command": list(command)}, "periodSeconds": 1, "timeoutSeconds": 60}


async def probes(world: ScenarioCluster) -> None:
    """A startup probe allows a slow start and restarts a stuck container. gRPC probes work."""
    file_probe = exec_probe("test", "-e", "/tmp/up")
    slow = container(
        script=f"sleep 2; touch /tmp/up; {SLEEP}",
        startupProbe={**file_probe, "failureThreshold": 60},
        livenessProbe={**file_probe, "failureThreshold": 1},
    )
    never_starts = container(
        script=SLEEP,
        startupProbe={**file_probe, "failureThreshold": 1, "terminationGracePeriodSeconds": 1},
    )
    health, server = health_aio.HealthServicer(), GrpcServer()
    server.add_services([servicers.service_handler(health_pb2, "Health", health)])
    await health.set("", health_pb2.HealthCheckResponse.NOT_SERVING)
    port = int((await server.listen("0.0.0.0:0")).rpartition(":")[2])
    grpc_probed = container(
        script=SLEEP, readinessProbe={"grpc": {"port": port}, "periodSeconds": 1}
    )
    await world.create(pod("slow", slow))
    await world.create(pod("stuck", never_starts))
    await world.create(pod("asked", grpc_probed, hostNetwork=True))
    current = await world.wait_for_pod("slow", ready, "ready")
    assert first_container(current).restartCount == 0
    assert first_container(current).started
    await world.wait_for_pod("stuck", lambda p: first_container(p).restartCount > 0, "restarted")
    current = await world.wait_for_pod("asked", lambda p: p.status.phase == "Running", "running")
    assert not ready(current)
    await health.set("", health_pb2.HealthCheckResponse.SERVING)
    await world.wait_for_pod("asked", ready, "ready")
    await server.stop(None)


async def hooks(world: ScenarioCluster) -> None:
    """A container waits for the postStart hook of the one before it, and preStop runs on stop."""
    mounts = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    post_start = {"exec": {"command": ["sh", "-c", "sleep 1; touch /d/up"]}}
    create_bye_file = {"exec": {"command": ["touch", "/d/bye"]}}
    slow = container("slow", SLEEP, lifecycle={"postStart": post_start}, **mounts)
    main = container(
        script=f"ls /d; {SLEEP}",
        lifecycle={"preStop": create_bye_file},
        livenessProbe={**exec_probe("test", "-e", "/d/bye"), "failureThreshold": 1},
        **mounts,
    )
    spec = {"volumes": [{"name": "d", "emptyDir": {}}], "terminationGracePeriodSeconds": 60}
    await world.create(pod("hooked", slow, main, **spec))
    current = await world.wait_for_pod(
        "hooked",
        lambda p: ready(p) and any(s.restartCount for s in p.status.containerStatuses),
        "ready again",
    )
    await world.wait_for_stdout(current, "up")

    async def saw_pre_stop_file() -> bool:
        """Return whether the restarted container sees the file that the preStop hook created."""
        return "bye" in world.log(current, attempt=1)

    await until(saw_pre_stop_file, "the preStop hook of the first run")


async def sidecars(world: ScenarioCluster) -> None:
    """A sidecar starts before the main container and stops after it."""
    mounts = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    file_probe = {**exec_probe("test", "-e", "/d/up"), "failureThreshold": 60}
    side_container = container(
        "beside",
        f"sleep 1; touch /d/up; {SLEEP}",
        restartPolicy="Always",
        startupProbe=file_probe,
        **mounts,
    )
    main = container(script="test -e /d/up", **mounts)
    spec = {"restartPolicy": "Never", "volumes": [{"name": "d", "emptyDir": {}}]}
    await world.create(pod("beside", main, initContainers=[side_container], **spec))
    current = await world.wait_for_pod(
        "beside", lambda p: p.status.phase == "Succeeded", "finished"
    )
    sidecar = current.status.initContainerStatuses[0]
    assert sidecar.restartCount == 0
    finished_at = sidecar.state.terminated.finishedAt.seconds
    assert finished_at >= first_container(current).state.terminated.finishedAt.seconds


async def messages(world: ScenarioCluster) -> None:
    """The termination message, or else the log, appears in the status and survives a restart."""
    with_message = container(
        script="echo -n out of ink > /why; exit 3",
        terminationMessagePath="/why",
        terminationMessagePolicy="FallbackToLogsOnError",
    )
    silent = container(
        "silent",
        "seq 100; exit 4",
        terminationMessagePolicy="FallbackToLogsOnError",
    )
    await world.create(pod("saying", with_message, silent, restartPolicy="Never"))
    await world.create(pod("repeating", container(script="echo no > /dev/termination-log; exit 1")))
    current = await world.wait_for_pod("saying", lambda p: p.status.phase == "Failed", "finished")
    states = {status.name: status.state.terminated for status in current.status.containerStatuses}
    assert states["main"].message == "out of ink"
    assert states["silent"].message == "".join(f"{n}\n" for n in range(21, 101))
    current = await world.wait_for_pod("repeating", restarted, "restarted")
    assert first_container(current).lastState.terminated.message == "no\n"
    await world.client.delete("pods", "saying", "default")
    await world.wait_deleted("saying")


async def gates(world: ScenarioCluster) -> None:
    """Scheduling gates delay scheduling, and readiness gates control the Ready condition."""
    gate = "example.com/known"
    spec = {"schedulingGates": [{"name": gate}], "readinessGates": [{"conditionType": gate}]}
    await world.create(pod("gated", container(script=SLEEP), **spec))
    current = await world.pod("gated")
    assert current is not None
    assert columns.status(current) == "SchedulingGated"

    async def patch(tree: dict[str, Any], subresource: str = "") -> None:
        body = json.dumps(tree).encode()
        call = world.client.patch
        await call("pods", "gated", "default", "strategic", body, subresource=subresource)

    await patch({"spec": {"schedulingGates": None}})
    current = await world.wait_for_pod("gated", lambda p: is_true(p, "ContainersReady"), "running")
    assert current.spec.nodeName
    assert not ready(current)
    for status in ("True", "False"):
        status_patch = {"status": {"conditions": [{"type": gate, "status": status}]}}
        await patch(status_patch, "status")
        wanted = status == "True"
        current = await world.wait_for_pod(
            "gated", lambda p, w=wanted: ready(p) is w, f"ready: {status}"
        )
        assert is_true(current, gate) is wanted
        assert is_true(current, "PodScheduled")


async def signals(world: ScenarioCluster) -> None:
    """A container gets its custom stop signal once, and is killed if it ignores the signal."""
    polite = container(
        script="trap 'echo int >> /dev/termination-log; sleep 1; exit 5' INT; "
        "touch /tmp/trapped; while :; do sleep 1 & wait; done",
        lifecycle={"stopSignal": "SIGINT"},
    )
    deaf = container("deaf", "trap '' USR1; sleep 1000", lifecycle={"stopSignal": "SIGUSR1"})
    deaf["livenessProbe"] = {**exec_probe("false"), "failureThreshold": 1}
    # Without a handler, PID 1 ignores the signal, so this probe fails only once the trap is set.
    polite["livenessProbe"] = {
        **exec_probe("test", "!", "-e", "/tmp/trapped"),
        "failureThreshold": 1,
    }
    await world.create(
        pod("polite", polite, os={"name": "linux"}, terminationGracePeriodSeconds=60)
    )
    await world.create(pod("deaf", deaf, os={"name": "linux"}))
    current = await world.wait_for_pod("polite", restarted, "restarted")
    terminated = first_container(current).lastState.terminated
    assert (terminated.exitCode, terminated.message) == (5, "int\n")
    assert first_container(current).stopSignal == "SIGINT"
    current = await world.wait_for_pod("deaf", restarted, "restarted")
    assert first_container(current).lastState.terminated.exitCode == 137


def restarted(current: core.Pod) -> bool:
    return any(status.restartCount for status in current.status.containerStatuses)


def is_true(current: core.Pod, kind: str) -> bool:
    """Return whether the pod's condition of type `kind` is True."""
    return conditions.is_true(current.status.conditions, kind)


SCENARIOS = (probes, hooks, sidecars, messages, gates, signals)
