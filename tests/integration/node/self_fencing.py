"""A scenario for self-fencing: a node that cannot renew its lease stops only opted-in pods.

A fencing watchdog process that outlives the node agent stops the pods. The watchdog's directory on
the node is called "leash". The scenario is an integration test that takes a one-node cluster with
real containers as `world`. `tests.integration.node.scenarios` runs it.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import fencing
from holdfast.node.fencing import protocol
from tests.integration.node.harness import (
    SLEEP,
    ScenarioCluster,
    container,
    first_container,
    ready,
    until,
)
from tests.support.objects import manifest, named, workload_spec

FENCING = {fencing.ANNOTATION: "true"}
"""The annotation with which a pod opts in."""
EXIT_42_ON_SIGTERM = 'trap "exit 42" TERM; sleep 3600 & wait'
"""A script that exits with code 42 on SIGTERM, which distinguishes a graceful stop from a kill."""


async def leashed(world: ScenarioCluster) -> None:
    """The agent is killed, and only the self-fencing pod stops when the lease expires.

    There are three ReplicaSets. "holding" opts in and must stop. "free" mounts a ReadWriteOnce
    claim but does not opt in. "tolerant" opts in, but opts out again by tolerating the taint of an
    unreachable node.
    """
    size = {"storage": "1Mi"}
    rwo_spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    source = {"hostPath": {"path": str(world.directory / "shared")}}
    (world.directory / "shared").mkdir()
    await world.create(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "shared"},
         "spec": {**rwo_spec, **source, "capacity": size}}
    )  # fmt: skip
    await world.create(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim",
         "metadata": {"name": "shared", "namespace": "default"},
         "spec": {**rwo_spec, "resources": {"requests": size}}}
    )  # fmt: skip
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "shared"}}
    await world.create(
        _replica_set("holding", FENCING, containers=[container(script=EXIT_42_ON_SIGTERM)])
    )
    await world.create(_replica_set("free", {}, volumes=[volume]))
    await world.create(_replica_set("tolerant", FENCING, tolerations=[{"operator": "Exists"}]))
    holding, free = (
        await _wait_for_ready_pod(world, "holding"),
        await _wait_for_ready_pod(world, "free"),
    )
    tolerant = await _wait_for_ready_pod(world, "tolerant")
    assert _runs(world, holding)
    agent = world.processes["agent"]
    agent.kill()
    agent.wait()

    async def has_stopped() -> bool:
        return not _runs(world, holding)

    await until(has_stopped, "the self-fencing pod to stop")
    assert _runs(world, free)
    assert _runs(world, tolerant)
    world.start_agent()
    restarted = await world.wait_for_pod(
        holding.metadata.name,
        lambda p: ready(p) and first_container(p).restartCount == 1,
        "ready again",
    )
    assert restarted.metadata.uid == holding.metadata.uid, "the pod was restarted, not replaced"
    assert first_container(await _wait_for_ready_pod(world, "free")).restartCount == 0
    assert first_container(restarted).lastState.terminated.exitCode == 42, "it got SIGTERM"

    async def has_fencing_event() -> bool:
        events = (await world.client.list("events", "default")).objects
        fenced = {event.involvedObject.uid for event in events if event.reason == "SelfFenced"}
        return fenced == {holding.metadata.uid}

    await until(has_fencing_event, "an event that says why it was stopped")
    for name in ("holding", "free", "tolerant"):
        await world.client.delete("replicasets.apps", name, "default")
    await world.wait_deleted(holding.metadata.name)
    pid = int((world.node_directory / "leash" / protocol.LOCK).read_text())

    async def watchdog_exited() -> bool:
        """Return whether the fencing watchdog has exited."""
        return await asyncio.to_thread(_is_gone, pid)

    await until(watchdog_exited, "the fencing watchdog to exit after its last pod is deleted")


def _is_gone(pid: int) -> bool:
    return not Path(f"/proc/{pid}").exists()


def _replica_set(name: str, annotations: dict[str, str], **spec: Any) -> dict[str, Any]:
    pod = {"containers": [container(script=SLEEP)], "terminationGracePeriodSeconds": 2, **spec}
    tree = named(name, **workload_spec(name, pod, replicas=1))
    tree["spec"]["template"]["metadata"]["annotations"] = annotations
    return manifest("apps/v1", "ReplicaSet", name, **tree)


async def _wait_for_ready_pod(world: ScenarioCluster, name: str) -> core.Pod:
    """Wait for a ready pod of the ReplicaSet, and return it."""
    ready_pods: list[core.Pod] = []

    async def exists() -> bool:
        listing = await world.client.list("pods", "default", labels=f"app={name}")
        ready_pods[:] = [pod for pod in listing.objects if ready(pod)]
        return bool(ready_pods)

    await until(exists, f"a pod of {name}")
    return ready_pods[0]


def _runs(world: ScenarioCluster, pod: core.Pod) -> bool:
    """Return whether the pod's container has any processes."""
    runtime_id = first_container(pod).containerID.removeprefix("containerd://")
    mount = Path("/sys/fs/cgroup")
    root = mount / "memory" if (mount / "memory").is_dir() else mount
    group = root / world.directory.name / "pods" / f"pod{pod.metadata.uid}" / runtime_id
    try:
        return bool((group / "cgroup.procs").read_text())
    except OSError:  # containerd removes the cgroup when the container exits.
        return False


SCENARIOS = (leashed,)
