"""Scenarios for node failures: containers crash or cannot start, or the agent or containerd dies.

Each scenario is an integration test that takes a one-node cluster with real containers as `world`.
`tests.integration.node.scenarios` runs them.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.runtime import containerd, shims
from holdfast.runtime.cri import CriRuntime
from tests.integration.node.harness import (
    IMAGE,
    SLEEP,
    ScenarioCluster,
    container,
    first_container,
    pod,
    ready,
    until,
)


async def crashes(world: ScenarioCluster) -> None:
    """A killed container restarts at once, a crash loop backs off, and an OOM kill is reported."""
    await world.create(pod("killed", container()))
    await world.create(pod("crashing", container(script="exit 7")))
    hungry = "x=$(head -c 90000000 /dev/zero | tr '\\000' a); echo ${#x}"
    limits = {"limits": {"memory": "16Mi"}}
    await world.create(
        pod("hungry", container(script=hungry, resources=limits), restartPolicy="Never")
    )
    before = await world.wait_for_pod("killed", ready, "ready")
    runtime_id = first_container(before).containerID.rpartition("/")[2]
    os.kill(await _pid(world.socket, runtime_id), signal.SIGKILL)
    after = await world.wait_for_pod(
        "killed", lambda p: ready(p) and first_container(p).restartCount == 1, "ready again"
    )
    terminated = first_container(after).lastState.terminated
    assert (terminated.exitCode, terminated.reason) == (137, "Error")
    current = await world.wait_for_pod(
        "crashing",
        lambda p: first_container(p).restartCount >= 2 and _is_backing_off(p),
        "backing off",
    )
    assert first_container(current).lastState.terminated.exitCode == 7
    events = await world.client.list("events", "default")
    backed_off = {
        event.involvedObject.name for event in events.objects if event.reason == "BackOff"
    }
    assert "killed" not in backed_off, backed_off
    await world.wait_for_pod(
        "hungry",
        lambda p: (
            p.status.phase == "Failed" and first_container(p).state.terminated.reason == "OOMKilled"
        ),
        "OOM-killed",
    )


def _is_backing_off(current: core.Pod) -> bool:
    return first_container(current).state.waiting.reason == "CrashLoopBackOff"


async def _pid(socket: Path, container_id: str) -> int:
    runtime = CriRuntime(socket)
    try:
        return await runtime._running_pid(container_id)
    finally:
        await runtime.close()


async def adoption(world: ScenarioCluster) -> None:
    """An agent that restarts after SIGKILL adopts its containers and reports their status."""
    await world.create(pod("stays", container()))
    signals = world.directory / "signals"
    signals.mkdir()
    script = "until rm /signals/exit 2>/dev/null; do sleep 0.1; done; exit 3"
    main = container(script=script, volumeMounts=[{"name": "v", "mountPath": "/signals"}])
    volume = {"name": "v", "hostPath": {"path": str(signals)}}
    await world.create(pod("ends", main, restartPolicy="Never", volumes=[volume]))
    before = await world.wait_for_pod("stays", ready, "ready")
    await world.wait_for_pod("ends", lambda p: p.status.phase == "Running", "running")
    agent = world.processes["agent"]
    agent.kill()
    agent.wait()
    # A container that exits while the agent is down is reported correctly too.
    (signals / "exit").touch()

    async def is_exiting() -> bool:
        return not (signals / "exit").exists()

    await until(is_exiting, "the container to exit")
    world.start_agent()
    after = await world.wait_for_pod("ends", lambda p: p.status.phase == "Failed", "failed")
    assert first_container(after).state.terminated.exitCode == 3
    current = await world.wait_for_pod("stays", ready, "ready")
    assert first_container(current).containerID == first_container(before).containerID
    assert first_container(current).restartCount == 0
    assert current.metadata.uid == before.metadata.uid


async def mistakes(world: ScenarioCluster) -> None:
    """A pod that cannot start reports why, and starts once the cause is fixed."""
    reference = {"name": "A", "valueFrom": {"configMapKeyRef": {"name": "late", "key": "k"}}}
    volume = {"name": "v", "configMap": {"name": "late"}}
    mount = {"name": "v", "mountPath": "/v"}
    await world.create(pod("image", {"name": "main", "image": "localhost/nothing:1"}))
    never_pulled = {"name": "main", "image": "localhost/nothing:1", "imagePullPolicy": "Never"}
    await world.create(pod("never", never_pulled))
    await world.create(pod("command", {"name": "main", "image": IMAGE, "command": ["/none"]}))
    await world.create(pod("key", container(script=SLEEP, env=[reference])))
    await world.create(
        pod("volume", container(script=SLEEP, volumeMounts=[mount]), volumes=[volume])
    )

    def waiting(*reasons: str) -> Callable[[core.Pod], bool]:
        return lambda p: first_container(p).state.waiting.reason in reasons

    # The status says ErrImagePull only until the second attempt, but the Event stays.
    await world.wait_for_event("image", "Error: ErrImagePull", reason="Failed")
    current = await world.wait_for_pod(
        "image", waiting("ErrImagePull", "ImagePullBackOff"), "unable to pull its image"
    )
    assert "localhost/nothing:1" in first_container(current).state.waiting.message
    await world.wait_for_pod("never", waiting("ErrImageNeverPull"), "in ErrImageNeverPull")
    # The waiting reason of a failed start is soon replaced by CrashLoopBackOff, so look for the
    # error in the container's last state.
    current = await world.wait_for_pod(
        "command",
        lambda p: waiting("CrashLoopBackOff")(p) and first_container(p).restartCount > 0,
        "backing off after a failed start",
    )
    terminated = first_container(current).lastState.terminated
    assert terminated.reason == "StartError", current
    assert "/none" in terminated.message, current
    current = await world.wait_for_pod(
        "key", waiting("CreateContainerConfigError"), "missing its key"
    )
    assert first_container(current).state.waiting.message == 'configmap "late" not found'
    await world.wait_for_event("volume", 'configmap "late" not found', reason="FailedMount")
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "late"}}
    await world.create({**config_map, "data": {"k": "v"}})
    await world.wait_for_pod("key", ready, "ready")
    await world.wait_for_pod("volume", ready, "ready")


async def away(world: ScenarioCluster) -> None:
    """While containerd is down, the node is not Ready and containers keep running.

    The node becomes Ready again when containerd restarts.
    """
    await world.create(pod("stays", container()))
    before = await world.wait_for_pod("stays", ready, "ready")

    async def lists_demo_image() -> bool:
        """Return whether the node's status lists the demo image."""
        node = await world.client.get("nodes", "node-1")
        names = [name for image in node.status.images for name in image.names]
        return any("holdfast-demo" in name for name in names)

    await until(lists_demo_image, "the node's status to list its images")
    os.kill(world.containerd_pid(), signal.SIGKILL)
    await until(lambda: world.node_condition("False"), "the node to be not ready")
    node = await world.client.get("nodes", "node-1")
    message = next(c.message for c in node.status.conditions if c.type == "Ready")
    assert "container runtime is down" in message, message
    config = world.directory / "containerd" / "config.toml"
    world.spawn("containerd", *containerd.command(config))
    await until(lambda: world.node_condition("True"), "the node to be ready")
    current = await world.wait_for_pod("stays", ready, "ready")
    assert first_container(current).containerID == first_container(before).containerID
    await world.client.delete("pods", "stays", "default")
    await world.wait_deleted("stays")


async def lost_state(world: ScenarioCluster, *, restart_agent: bool = False) -> None:
    """If containerd loses its state, pods restart, fail or go away only after their processes."""
    shared = world.directory / "shared"
    shared.mkdir()
    script = (
        "exec >>/v/$(hostname) 2>/dev/null; "
        "trap 'echo term; until [ -e /v/exit ]; do sleep 0.2; done; echo end; exit' TERM; "
        "echo start; while :; do sleep 1 & wait; done"
    )
    main = container(script=script, volumeMounts=[{"name": "v", "mountPath": "/v"}])
    volume = {"name": "v", "hostPath": {"path": str(shared)}}
    spec = {"volumes": [volume], "terminationGracePeriodSeconds": 200}
    names = ("again", "once", "deleted")
    for name in names:
        (shared / name).touch()
    await world.create(pod("again", main, shareProcessNamespace=True, **spec))
    await world.create(pod("once", main, restartPolicy="Never", **spec))
    await world.create(pod("deleted", main, **spec))

    def lines(name: str) -> list[str]:
        return (shared / name).read_text().split()

    for name in names:
        await world.wait_for_pod(name, lambda p: ready(p) and lines(p.metadata.name), "ready")
    if restart_agent:
        world.processes["agent"].kill()
        world.processes["agent"].wait()
    directory = world.directory / "containerd"
    wipe = ["find", str(directory / "state"), "-xdev", "!", "-type", "d", "-delete"]
    await asyncio.to_thread(subprocess.run, wipe, capture_output=True)  # Mount points stay.
    os.kill(world.containerd_pid(), signal.SIGKILL)
    await world.client.delete("pods", "deleted", "default")
    world.spawn("containerd", *containerd.command(directory / "config.toml"))
    if restart_agent:
        world.start_agent()

    for name in names:
        await world.wait_for_pod(name, lambda p: lines(p.metadata.name)[1:], "signalled")
        assert lines(name) == ["start", "term"], lines(name)
        await world.wait_for_event(name, "SIGTERM", reason="OrphanedProcesses")
        held = await world.wait_for_pod(name, lambda p: p.status.reason, "waiting")
        assert (held.status.phase, held.status.reason) == ("Running", "OrphanedProcesses"), held
    config = str(world.directory / "admin.kubeconfig")
    why = [sys.executable, "-m", "holdfast.cli.main", "why", "-A", "--kubeconfig", config]
    result = await asyncio.to_thread(subprocess.run, why, capture_output=True, text=True)
    assert all(text in result.stdout for text in (*names, "has lost processes")), result
    (shared / "exit").touch()
    await world.wait_deleted("deleted")
    await world.wait_for_pod("once", lambda p: p.status.phase == "Failed", "failed")
    again = await world.wait_for_pod("again", lambda p: ready(p) and lines("again")[3:], "ready")
    assert not again.status.reason
    assert lines("again") == ["start", "term", "end", "start"]
    assert lines("once") == lines("deleted") == ["start", "term", "end"]

    for name in ("again", "once"):
        await world.client.delete("pods", name, "default")
        await world.wait_deleted(name)
    runtime = CriRuntime(world.socket)

    async def has_no_shims() -> bool:
        """Sweep as the agent's next relist would, and return whether the lost shims are gone."""
        await runtime.remove_orphans(world.node_directory)
        return not shims.list_shims(world.socket)

    await until(has_no_shims, "the shims to exit")
    await runtime.close()


async def lost_state_and_agent(world: ScenarioCluster) -> None:
    """The same holds if the agent restarts together with containerd."""
    await lost_state(world, restart_agent=True)


async def lost_sandbox_files(world: ScenarioCluster) -> None:
    """If containerd loses its records of containers, they restart with their resolv.conf."""
    dns = {"dnsPolicy": "None", "dnsConfig": {"nameservers": ["127.0.0.53"]}}
    await world.create(
        pod("web", container(script=f"cat /etc/resolv.conf; echo end; {SLEEP}"), **dns)
    )
    await world.wait_for_pod("web", ready, "ready")
    directory = world.directory / "containerd"
    os.kill(world.containerd_pid(), signal.SIGKILL)
    shutil.rmtree(directory / "root/io.containerd.grpc.v1.cri")
    world.spawn("containerd", *containerd.command(directory / "config.toml"))
    again = await world.wait_for_pod(
        "web", lambda p: ready(p) and first_container(p).restartCount, "restarted"
    )

    async def has_printed() -> bool:
        return " end\n" in world.log(again, attempt=1)

    await until(has_printed, "the second run's output")
    assert "127.0.0.53" in world.log(again, attempt=1), "it has lost its resolv.conf"
    await world.client.delete("pods", "web", "default")
    await world.wait_deleted("web")


SCENARIOS = (
    crashes,
    adoption,
    mistakes,
    away,
    lost_state,
    lost_state_and_agent,
    lost_sandbox_files,
)
