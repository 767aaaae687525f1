"""Test how a restarted agent adopts the sandboxes and containers that it finds in the runtime.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. The number in "start main 1" is the
attempt, and the one in "stop main 30" is the grace period. `found` builds a container that the
agent finds in the runtime.
"""

from __future__ import annotations

import math

import pytest

from holdfast.node.machine import adoption, events
from holdfast.runtime.interface import ContainerState
from tests.node.machine.adoption import adopted, found, sandbox
from tests.node.machine.driver import deleted, pod


def test_running_container_is_adopted():
    driver = adopted(pod(), [sandbox()], [found(attempt=2)])
    assert driver.begin() == []
    status = driver.container_status()
    assert status.containerID == "containerd://main-2"
    assert status.restartCount == 2
    assert status.state.running.startedAt.seconds == 900
    assert driver.status().podIP == "10.0.0.9"


def test_sandbox_of_a_finished_pod_is_stopped_after_a_restart():
    test_pod = pod()
    test_pod.status.phase = "Succeeded"
    driver = adopted(test_pod, [sandbox()], [found(state=ContainerState.EXITED)])
    assert driver.begin() == ["StopSandbox"]
    assert driver.send(events.Ticked()) == []
    assert driver.send(events.SandboxExited("sandbox-0")) == []
    assert not driver.machine.dirty
    # The previous agent may have been killed before the sandbox's IP address was released.
    assert adopted(test_pod, [sandbox(ready=False)], []).begin() == ["StopSandbox"]
    assert adopted(test_pod, [], []).begin() == []


def test_a_sandbox_that_could_not_be_stopped_is_stopped_again_later():
    test_pod = pod()
    test_pod.status.phase = "Succeeded"
    driver = adopted(test_pod, [sandbox()], [])
    driver.begin()
    assert driver.send(events.SandboxStopFailed()) == []
    assert driver.machine.deadline() == driver.now + 1
    assert driver.wait() == ["StopSandbox"]
    assert driver.machine.deadline() == math.inf


def test_the_claims_of_a_finished_pod_without_a_sandbox_are_released_until_that_works():
    test_pod = pod()
    test_pod.status.phase = "Failed"
    test_pod.spec.volumes.add(name="data").volumeSource.persistentVolumeClaim.claimName = "data"
    driver = adopted(test_pod, [], [])
    assert driver.begin() == ["StopSandbox"]
    assert driver.send(events.SandboxStopFailed()) == []
    assert driver.wait() == ["StopSandbox"]
    assert driver.machine.deadline() == math.inf


def test_pod_starts_from_scratch_if_there_is_nothing_to_adopt():
    driver = adopted(pod(), [], [])
    assert driver.begin() == ["sandbox 0", "image main"]


def test_missed_exit_is_reported_and_the_container_restarts():
    driver = adopted(pod(), [sandbox()], [found(state=ContainerState.EXITED, code=7)])
    assert driver.begin() == ["image main"]
    assert driver.container_status().state.terminated.exitCode == 7
    assert driver.image() == ["start main 1"]


def test_a_container_created_but_never_started_is_replaced():
    driver = adopted(pod(), [sandbox()], [found(state=ContainerState.CREATED)])
    assert driver.begin() == ["image main"]
    assert driver.image() == ["start main 1"]


def test_start_interrupted_by_an_agent_restart_is_not_a_termination():
    message = 'failed to start containerd task "main": context canceled: unknown'
    interrupted = found(state=ContainerState.EXITED, code=128)._replace(
        started_at=0.0, message=message
    )
    driver = adopted(pod(policy="Never"), [sandbox()], [interrupted])
    assert driver.begin() == ["image main"]
    assert not driver.container_status().lastState.HasField("terminated")


def test_a_dead_sandbox_is_replaced():
    driver = adopted(pod(), [sandbox(ready=False)], [found(state=ContainerState.EXITED, code=1)])
    assert driver.begin() == ["RemoveSandbox", "sandbox 1", "image main"]


def test_removed_init_containers_do_not_run_again():
    driver = adopted(pod("main", inits=("first",)), [sandbox()], [found()])
    assert driver.begin() == []
    assert driver.condition("Initialized").status == "True"


def test_readiness_does_not_flap():
    test_pod = pod()
    test_pod.spec.containers[0].readinessProbe.handler.httpGet.path = "/"
    test_pod.status.containerStatuses.add(
        name="main", ready=True, containerID="containerd://main-0", restartCount=0
    )
    driver = adopted(test_pod, [sandbox()], [found()])
    assert driver.begin() == ["probe main Readiness"]
    assert driver.container_status().ready


def test_startup_probe_is_not_repeated():
    test_pod = pod()
    main = test_pod.spec.containers[0]
    main.startupProbe.failureThreshold = main.livenessProbe.failureThreshold = 1
    test_pod.status.containerStatuses.add(
        name="main", started=True, containerID="containerd://main-0"
    )
    driver = adopted(test_pod, [sandbox()], [found()])
    assert driver.begin() == ["probe main Liveness"]
    assert driver.container_status().started


def test_a_container_of_another_image_is_replaced():
    driver = adopted(pod(), [sandbox()], [found(image="image:0")])
    assert driver.begin() == ["stop main 30"]


def test_a_pod_deleted_while_the_agent_was_down_is_stopped():
    driver = adopted(deleted(pod()), [sandbox()], [found()])
    assert driver.begin() == ["stop main 30"]
    assert driver.exited(code=0) == ["CleanPod"]


def test_restart_counts_survive_a_machine_that_lost_its_containers():
    test_pod = pod()
    test_pod.status.containerStatuses.add(name="main", restartCount=4, containerID="containerd://x")
    driver = adopted(test_pod, [], [])
    driver.begin()
    driver.sandbox()
    assert driver.image() == ["start main 5"]


def test_events_for_an_earlier_attempt_are_ignored():
    driver = adopted(pod(), [sandbox()], [found(attempt=1)])
    driver.begin()
    assert driver.send(events.ContainerExited("main", "main-0", 1, "Error", "", 1.0, 2.0)) == []
    assert driver.container_status().state.HasField("running")


def test_lost_container_has_status_unknown():
    test_pod = pod(inits=("one",))
    status = test_pod.status.containerStatuses.add(name="main", restartCount=2, containerID="x")
    status.state.running.startedAt.seconds = 900
    driver = adopted(test_pod, [], [])
    assert driver.begin() == ["sandbox 0", "image one"], "init containers run again"
    terminated = driver.container_status().state.terminated
    assert (terminated.reason, terminated.exitCode) == ("ContainerStatusUnknown", 137)


@pytest.mark.parametrize(
    ("code", "has_rebooted", "is_blamed"),
    [(0, True, False), (143, True, False), (1, True, True), (0, False, True)],
)
def test_a_container_that_a_reboot_has_stopped_has_not_crashed(code, has_rebooted, is_blamed):
    exited = found(attempt=2, state=ContainerState.EXITED, code=code)
    machine = adoption.adopt(pod(), [sandbox(ready=not has_rebooted)], [exited], 991.0)
    (record,) = machine.containers
    assert (record.ended.reason != "NodeStopped") is is_blamed
    assert (record.wait_reason == "CrashLoopBackOff") is is_blamed
    assert record.attempt == 3


def test_a_restart_that_began_during_the_shutdown_is_no_crash_either():
    exited = found(attempt=2, state=ContainerState.EXITED)
    created = found(attempt=3, state=ContainerState.CREATED)
    machine = adoption.adopt(pod(), [sandbox(ready=False)], [exited, created], 991.0)
    assert machine.containers[0].ended.reason == "NodeStopped"
