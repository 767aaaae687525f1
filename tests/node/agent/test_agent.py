"""Test on the hollow runtime how the node agent runs pods, tracks containers and removes orphans.

`stage` is an `AgentHarness`: the components of a node agent, without a control plane. The hollow
runtime simulates containers in memory. `stage.problems` collects the PLEG's reports on the health
of the runtime, in which "" means healthy. The tests wait for "" to know that a relist has run.

`stage.hollow` is the state of the simulated runtime. `stage.objects.found` holds the API objects
that the agent can fetch, by resource and name. Setting it to None simulates a control plane outage.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1.sessions_pb2 import PolicyStatus
from holdfast.node import directories
from holdfast.node.agent import containers, sandboxes
from holdfast.node.csi import layout, records
from holdfast.node.machine import events
from holdfast.node.machine.instructions import StartContainer
from holdfast.node.machine.state import SandboxState
from holdfast.node.specs import builder
from holdfast.node.timers import SteadyClock
from holdfast.runtime import translate
from holdfast.runtime.hollow import INSTANT
from holdfast.runtime.hollow_runtime import HollowRuntime
from holdfast.runtime.interface import (
    LABEL_UID,
    ContainerRuntimeError,
    ContainerSpec,
    ContainerState,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeEventKind,
    Sandbox,
    SandboxSpec,
)
from tests.node.agent.harness import IMAGE, AgentHarness, pod, running
from tests.node.machine.driver import deleted


async def test_a_pod_runs_and_ends(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        (container,) = stage.hollow.containers.values()
        assert container.labels.get(LABEL_UID) == "uid-1"
        assert stage.status().podIP == "10.0.0.1"
        hosts = tmp_path / "data" / "pods" / "uid-1" / "etc-hosts"
        assert "10.0.0.1\tweb\n" in hosts.read_text()
        stage.pods.upsert(deleted(pod()))
        await stage.until(lambda: not stage.hollow.sandboxes, "clean")
        stage.pods.remove("uid-1")
        await stage.until(lambda: not stage.pods.machines, "forgotten")
        assert not hosts.parent.exists()


async def test_pod_removed_before_it_starts_gets_no_sandbox(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        machine = stage.pods.machines["uid-1"]
        stage.pods.remove("uid-1")
        await stage.until(lambda: not stage.pods.machines, "forgotten")
        assert not machine.sandbox_id


async def test_oom_killed_container_restarts_and_reports_the_reason(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        await asyncio.sleep(0.06)
        stage.runtime.out_of_memory(stage.container().containerID.removeprefix("containerd://"))
        await stage.until(lambda: stage.container().restartCount == 1, "restarted")
        assert stage.container().lastState.terminated.reason == "OOMKilled"


async def test_exit_is_reported_even_if_the_runtime_status_lags(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        container_id = stage.container().containerID.removeprefix("containerd://")
        now = stage.timers.now()
        stage.pleg.handle_event(RuntimeEvent(RuntimeEventKind.EXITED, container_id, now, 137))
        stage.pleg.handle_event(RuntimeEvent(RuntimeEventKind.OOM, container_id, now))
        assert stage.hollow.container(container_id).state is ContainerState.RUNNING
        await stage.until(lambda: stage.container().restartCount == 1, "restarted")
        terminated = stage.container().lastState.terminated
        assert (terminated.exitCode, terminated.reason) == (137, "OOMKilled")


class TerseErrorRuntime(HollowRuntime):
    """A runtime whose CreateContainer errors have no useful message."""

    async def create_container(
        self, sandbox_id: str, spec: ContainerSpec, sandbox: SandboxSpec
    ) -> str:
        try:
            return await super().create_container(sandbox_id, spec, sandbox)
        except ContainerRuntimeError as error:
            raise ContainerRuntimeError(error.code, "no") from None


async def test_container_left_by_an_earlier_attempt_is_replaced(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        ((container_id, container),) = stage.hollow.containers.items()
        runtime = TerseErrorRuntime(stage.hollow, SteadyClock(), INSTANT, random.Random(1))
        instruction = StartContainer(
            pod().spec.containers[0], 0, container.sandbox_id, 0, init=False
        )
        tools = replace(stage.tools, runtime=runtime)
        started = await containers.start(tools, pod(), "10.0.0.1", instruction)
        assert isinstance(started, events.ContainerStarted)
        assert container_id not in stage.hollow.containers
        stage.hollow.sandboxes.clear()
        failed = await containers.start(tools, pod(), "10.0.0.1", instruction._replace(attempt=1))
        assert isinstance(failed, events.ContainerFailed)


class InterruptedRuntime(HollowRuntime):
    """A runtime that starts its first container, but loses the connection before it replies.

    `cut` is set once that has happened.
    """

    cut = False

    async def start_container(self, container_id: str) -> None:
        await super().start_container(container_id)
        if not self.cut:
            self.cut = True
            raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, "Socket closed")


async def test_unacknowledged_start_is_retried_with_the_same_attempt_number(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.tools.runtime = InterruptedRuntime(
            stage.hollow, SteadyClock(), INSTANT, random.Random(1)
        )
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(running(stage), "running")
        (container,) = stage.hollow.containers.values()
        assert container.attempt == 0


class InterruptedExitingRuntime(InterruptedRuntime):
    """An interrupted runtime whose containers exit immediately. It counts the starts."""

    starts = 0

    async def start_container(self, container_id: str) -> None:
        self.starts += 1
        try:
            await super().start_container(container_id)
        finally:
            await self.stop_container(container_id, 0)


async def test_unacknowledged_start_of_a_never_container_is_not_repeated(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.tools.runtime = InterruptedExitingRuntime(
            stage.hollow, SteadyClock(), INSTANT, random.Random(1)
        )
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(lambda: stage.container().state.HasField("terminated"), "finished")
        assert stage.tools.runtime.starts == 1


class SlowToStart(HollowRuntime):
    """A runtime that delays each container start. `asked` is set once a start was requested."""

    asked = False

    async def start_container(self, container_id: str) -> None:
        self.asked = True
        await asyncio.sleep(0.1)
        await super().start_container(container_id)


async def test_an_agent_that_stops_completes_the_start_of_a_never_container(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.tools.runtime = SlowToStart(stage.hollow, SteadyClock(), INSTANT, random.Random(1))
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(lambda: stage.tools.runtime.asked, "starting")
    assert [container.state for container in stage.hollow.containers.values()] == [
        ContainerState.RUNNING
    ]


async def stopped_agent_with_a_pod(tmp_path):
    """Start a pod and stop its agent, which would otherwise react to the test's own containers."""
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
    return stage


async def test_earlier_attempts_are_removed_before_a_container_starts(tmp_path):
    stage = await stopped_agent_with_a_pod(tmp_path)
    ((running_id, container),) = stage.hollow.containers.items()
    instruction = StartContainer(pod().spec.containers[0], 2, container.sandbox_id, 0, init=False)
    spec = ContainerSpec("main", 1, IMAGE, labels=container.labels)
    created_id = stage.hollow.create(container.sandbox_id, spec, 0.0)
    started = await containers.start(stage.tools, pod(), "10.0.0.1", instruction)
    assert isinstance(started, events.ContainerStarted)
    assert not stage.hollow.containers.keys() & {running_id, created_id}


async def test_previous_attempt_that_is_listed_as_running_is_stopped_but_kept(tmp_path):
    """containerd lists a container as running, and cannot remove it, for a while after its exit."""
    stage = await stopped_agent_with_a_pod(tmp_path)
    ((_, container),) = stage.hollow.containers.items()
    spec = ContainerSpec("main", 1, IMAGE, labels=container.labels)
    previous_id = stage.hollow.create(container.sandbox_id, spec, 0.0)
    stage.hollow.start(previous_id, 0.0)
    instruction = StartContainer(pod().spec.containers[0], 2, container.sandbox_id, 0, init=False)
    started = await containers.start(stage.tools, pod(), "10.0.0.1", instruction)
    assert isinstance(started, events.ContainerStarted)
    assert stage.hollow.containers[previous_id].state is ContainerState.EXITED


async def test_orphaned_sandbox_is_removed_once_all_pods_are_known(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        await stage.until(lambda: "" in stage.problems, "relisted")
        await stage.runtime.run_sandbox(
            builder.build_sandbox_spec(pod(), 0, stage.tools.node_context)
        )
        (tmp_path / "data" / "pods" / "uid-1").mkdir(parents=True)
        stage.pleg.request_relist()
        await stage.until(lambda: not stage.hollow.sandboxes, "removed")


async def test_sandbox_of_a_failed_attempt_is_removed_before_the_next(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        await stage.runtime.run_sandbox(
            builder.build_sandbox_spec(pod(), 0, stage.tools.node_context)
        )
        created = await sandboxes.run(stage.tools, pod(), 1)
        assert [sandbox.id for sandbox in await stage.runtime.list_sandboxes()] == [created.id]


async def test_a_second_sandbox_of_a_pod_is_removed(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        sandbox_in_use = stage.pods.machines["uid-1"].sandbox_id
        (first,) = await stage.runtime.list_sandboxes()
        await stage.runtime.run_sandbox(
            builder.build_sandbox_spec(pod(), 7, stage.tools.node_context)
        )
        assert len(await stage.runtime.list_sandboxes()) == 2
        await stage.pleg.relist()
        assert (
            [sandbox.id for sandbox in await stage.runtime.list_sandboxes()]
            == [sandbox_in_use]
            == [first.id]
        )


async def test_sandbox_created_after_pod_cleanup_is_removed(tmp_path):
    """The agent that requested the sandbox was killed, and the pod was deleted."""
    async with AgentHarness(tmp_path) as stage:
        await stage.until(lambda: "" in stage.problems, "relisted")
        await stage.runtime.run_sandbox(
            builder.build_sandbox_spec(pod(), 0, stage.tools.node_context)
        )
        stage.pleg.request_relist()
        await stage.until(lambda: not stage.hollow.sandboxes, "removed")


async def test_foreign_sandboxes_on_the_same_containerd_are_kept(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        foreign = builder.build_sandbox_spec(pod(), 0, stage.tools.node_context)._replace(
            uid="of-a-kubelet", labels={}
        )
        sandbox_id = await stage.runtime.run_sandbox(foreign)
        await stage.pleg.relist()
        assert [sandbox.id for sandbox in await stage.runtime.list_sandboxes()] == [sandbox_id]


async def test_oom_group_is_enabled_on_cgroup_v2(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        for folder in (tmp_path / "cgroup", tmp_path / "cgroup" / "h"):
            folder.mkdir(exist_ok=True)
            (folder / "cgroup.controllers").write_text("memory")
        stage.tools.cgroups.version = 2
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        (resources,) = stage.hollow.granted.values()
    assert resources.oom_group
    assert dict(translate.to_cri_resources(resources).unified) == {"memory.oom.group": "1"}
    assert not translate.to_cri_resources(resources._replace(oom_group=False)).unified


async def test_runtime_outage_is_reported_and_missed_exits_are_detected(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        await stage.until(lambda: "" in stage.problems, "healthy")
        stage.runtime.set_unavailable(True)
        await stage.until(lambda: "is down" in stage.problems[-1], "reported as down")
        container_id = stage.container().containerID.removeprefix("containerd://")
        stage.hollow.exit(container_id, 9, stage.timers.now())
        stage.runtime.set_unavailable(False)
        await stage.until(lambda: stage.container().restartCount == 1, "restarted")
        assert stage.container().lastState.terminated.exitCode == 9
        await stage.until(lambda: stage.problems[-1] == "", "healthy again")


async def test_orphaned_pod_directory_is_removed(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        orphan_dir = tmp_path / "data" / "pods" / "uid-9"
        orphan_dir.mkdir(parents=True)
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        await stage.pleg.relist()
        assert not orphan_dir.exists()
        assert len(stage.hollow.sandboxes) == 1


class StuckOrphanRuntime(HollowRuntime):
    async def remove_orphans(self, data):
        raise PermissionError(f"cannot remove an orphan in {data}")


async def test_an_orphan_that_cannot_be_removed_does_not_keep_the_node_from_being_ready(tmp_path):
    orphan_dir = tmp_path / "data" / "pods" / "uid-9"
    orphan_dir.mkdir(parents=True)
    stage = AgentHarness(tmp_path)
    stage.tools.runtime = StuckOrphanRuntime(stage.hollow, SteadyClock(), INSTANT, random.Random(1))
    async with stage:
        await stage.until(lambda: "" in stage.problems, "healthy")
    assert not orphan_dir.exists()


class FlakyListRuntime(HollowRuntime):
    """A runtime that fails the first request to list sandboxes, and then sets `asked`."""

    asked = False

    async def list_sandboxes(self) -> list[Sandbox]:
        if not self.asked:
            self.asked = True
            raise ContainerRuntimeError(
                RuntimeErrorCode.NOT_FOUND, "it was removed since it was listed"
            )
        return await super().list_sandboxes()


async def test_cgroup_of_an_interrupted_start_is_removed(tmp_path):
    """A runtime that is killed right after it creates a cgroup has no record of that cgroup."""
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        group = tmp_path / "cgroup" / "memory" / "h" / "poduid-1"
        used = {*stage.hollow.containers, *stage.hollow.sandboxes}
        for name in (*used, "cut-off"):
            (group / name).mkdir(parents=True)
        await stage.pleg.relist()
        assert {path.name for path in group.iterdir()} == used


async def test_releasing_the_volumes_of_a_finished_pod_is_retried(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(running(stage), "running")
        folder = layout.publish_directory(tmp_path / "data", "uid-1") / "pvc-1"
        records.write(folder, records.CsiVolumeRecord("restarting.example.com", "volume-1"))
        stage.runtime.out_of_memory(stage.container().containerID.removeprefix("containerd://"))
        retry = stage.pods.machines["uid-1"].close_retry
        await stage.until(lambda: retry.at > 0, "waiting to retry")


async def test_container_cgroups_of_a_finished_pod_are_removed(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(running(stage), "running")
        container_id = stage.container().containerID.removeprefix("containerd://")
        stage.hollow.exit(container_id, 0, stage.timers.now())
        stage.pleg.request_relist()  # This exit comes without an event.
        await stage.until(lambda: stage.status().phase == "Succeeded", "finished")
        await stage.until(
            lambda: not any(sandbox.ready for sandbox in stage.hollow.sandboxes.values()), "stopped"
        )
        group = tmp_path / "cgroup" / "memory" / "h" / "poduid-1"
        for name in (*stage.hollow.sandboxes, container_id, "cut-off"):
            (group / name).mkdir(parents=True)
        await stage.pleg.relist()
        assert not list(group.iterdir())


async def test_failed_relist_is_retried_soon(tmp_path):
    orphan_dir = tmp_path / "data" / "pods" / "uid-9"
    orphan_dir.mkdir(parents=True)
    stage = AgentHarness(tmp_path)
    stage.tools.runtime = FlakyListRuntime(stage.hollow, SteadyClock(), INSTANT, random.Random(1))
    async with stage:
        await stage.until(lambda: not orphan_dir.exists(), "removed")


async def test_one_failed_removal_does_not_block_cleanup(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        logs = stage.tools.node_context.data / "logs"
        logs.mkdir(parents=True)
        for number in range(4):
            (logs / f"default_b_uid-{number}").mkdir()
        (logs / "default_a_uid-x").write_text("no directory")
        await stage.pleg.relist()
        assert [path.name for path in logs.iterdir()] == ["default_a_uid-x"]


async def test_duplicate_running_container_is_stopped(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        (container,) = stage.hollow.containers.values()
        spec = ContainerSpec("main", 7, IMAGE, labels=container.labels)
        duplicate_id = stage.hollow.create(container.sandbox_id, spec, stage.timers.now())
        stage.hollow.start(duplicate_id, stage.timers.now())
        await stage.pleg.relist()
        assert stage.hollow.container(duplicate_id).state is ContainerState.EXITED
        assert stage.hollow.container(container.id).state is ContainerState.RUNNING


async def test_a_missing_config_map_is_waited_for(tmp_path):
    test_pod = pod()
    reference = test_pod.spec.containers[0].env.add(name="A").valueFrom.configMapKeyRef
    reference.localObjectReference.name, reference.key = "cfg", "k"
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(test_pod)
        await stage.until(
            lambda: stage.container().state.waiting.reason == "CreateContainerConfigError", "failed"
        )
        config_map = core.ConfigMap()
        config_map.data["k"] = "v"
        stage.objects.found["configmaps", "cfg"] = config_map
        await stage.until(running(stage), "running")


async def test_cached_objects_are_served_while_the_control_plane_is_down(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.objects.found["configmaps", "cfg"] = core.ConfigMap()
        assert (await stage.objects.config_maps("default", {"cfg"}))["cfg"] is not None
        stage.objects.found = None
        stage.objects._clock = lambda: stage.timers.now() + 100
        assert (await stage.objects.config_maps("default", {"cfg"}))["cfg"] is not None


async def test_unavailable_image_sets_the_waiting_reason(tmp_path):
    for policy, reason in (("IfNotPresent", "ErrImagePull"), ("Never", "ErrImageNeverPull")):
        directory = tmp_path / policy
        directory.mkdir()
        test_pod = pod()
        test_pod.spec.containers[0].image = "localhost/none:1"
        test_pod.spec.containers[0].imagePullPolicy = policy
        async with AgentHarness(directory) as stage:
            stage.pods.upsert(test_pod)
            waiting_reason = lambda stage=stage: stage.container().state.waiting.reason  # noqa: E731
            await stage.until(
                lambda waiting_reason=waiting_reason: (
                    waiting_reason() not in ("", "ContainerCreating")
                ),
                "reported as waiting",
            )
            assert waiting_reason() == reason


async def test_pod_directories_are_private(tmp_path):
    test_pod = pod(volumes=("sec",))
    test_pod.spec.volumes[0].volumeSource.configMap.localObjectReference.name = "cfg"
    async with AgentHarness(tmp_path) as stage:
        stage.objects.found["configmaps", "cfg"] = core.ConfigMap()
        stage.pods.upsert(test_pod)
        await stage.until(running(stage), "running")
    for path in (*tmp_path.glob("data/pods/*"), *tmp_path.glob("data/logs/*")):
        assert path.stat().st_mode & 0o077 == 0, path


def test_directories_of_an_earlier_version_are_made_private(tmp_path):
    (tmp_path / "pods").mkdir(mode=0o755)
    directories.create_private(tmp_path)
    for name in ("pods", "logs"):
        assert (tmp_path / name).stat().st_mode & 0o777 == 0o700


class SlowToList(HollowRuntime):
    """A runtime that delays one list of sandboxes, so that the list is stale when it arrives.

    Once a test assigns an event to `release`, the next list sets `holding` and waits for the event.
    """

    release: asyncio.Event | None = None
    holding = False

    async def list_sandboxes(self) -> list[Sandbox]:
        listing = await super().list_sandboxes()
        if self.release is not None and not self.holding:
            self.holding = True
            await self.release.wait()
        return listing


async def test_pod_that_starts_during_a_relist_is_left_alone(tmp_path):
    stage = AgentHarness(tmp_path)
    runtime = stage.tools.runtime = SlowToList(
        stage.hollow, SteadyClock(), INSTANT, random.Random(1)
    )
    async with stage:
        await stage.until(lambda: "" in stage.problems, "relisted")
        runtime.release = asyncio.Event()
        relist = asyncio.create_task(stage.pleg.relist())
        await stage.until(lambda: runtime.holding, "listed")
        stage.pods.upsert(pod(policy="Never"))
        await stage.until(running(stage), "running")
        runtime.release.set()
        await relist
        assert stage.pods.machines["uid-1"].sandbox_state is SandboxState.READY
        assert stage.status().phase == "Running"


async def test_a_container_waits_for_policies_while_the_control_plane_is_down(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        stage.policies.proxy_connected()
        stage.policies.set_status(PolicyStatus(policies_exist=True))
        stage.pods.upsert(pod())
        stage.pods.machines["uid-1"].require_policies()
        await stage.until(
            lambda: "not connected" in stage.container().state.waiting.message, "waiting"
        )
        stage.policies.set_status(PolicyStatus(policies_exist=False))
        await stage.until(running(stage), "running")
