"""Test the instructions that the pod state machine returns for each event in a pod's life.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. The number in "sandbox 0" and
"start main 0" is the attempt, and the one in "stop main 30" is the grace period in seconds. With
`message=True`, the result also lists the Kubernetes Events. `driver.wait()` advances the clock to
the machine's next deadline. `machine.dirty` means that the pod's status may have changed.
"""

from __future__ import annotations

import math
from typing import get_args

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.application_labels import COMPOSE_PROJECT
from holdfast.node.machine import adoption, events
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.transitions import TRANSITIONS
from tests.node.machine.driver import PodDriver, deleted, pod


def test_every_event_has_a_transition():
    assert set(TRANSITIONS) == set(get_args(events.Event))


def test_container_waits_for_concurrent_sandbox_and_image_setup():
    driver = PodDriver(pod())
    assert driver.begin() == ["sandbox 0", "image main"]
    assert driver.image() == []
    assert driver.sandbox() == ["start main 0"]
    assert driver.started() == []
    assert driver.machine.deadline() == math.inf
    assert driver.container_status().ready


def test_a_container_waits_for_volumes_and_a_failed_mount_is_tried_again():
    driver = PodDriver(pod(volumes=("data",)))
    assert driver.begin() == ["MountVolumes", "sandbox 0", "image main"]
    driver.image()
    assert driver.sandbox() == []
    assert driver.send(events.VolumesFailed("no"), message=True) == ["event FailedMount"]
    waiting = driver.container_status().state.waiting
    assert (waiting.reason, waiting.message) == ("ContainerCreating", "no")
    assert driver.wait() == ["MountVolumes"]
    assert driver.send(events.VolumesReady()) == ["start main 0"]
    assert not driver.container_status().state.waiting.message


def test_an_image_that_is_never_pulled_is_looked_up_after_the_claims_are_mounted():
    test_pod = pod(volumes=("data",))
    test_pod.spec.volumes[0].volumeSource.persistentVolumeClaim.claimName = "data"
    test_pod.spec.containers[0].imagePullPolicy = "Never"
    driver = PodDriver(test_pod)
    assert driver.begin() == ["MountVolumes", "sandbox 0"]
    assert driver.send(events.VolumesReady()) == ["image main"]


def test_a_container_that_has_run_before_says_why_its_volumes_are_not_mounted():
    test_pod = pod(volumes=("data",))
    previous = test_pod.status.containerStatuses.add(name="main", containerID="containerd://lost")
    previous.state.running.startedAt.seconds = 900
    driver = PodDriver(test_pod, adoption.adopt(test_pod, [], [], 1000.0))
    driver.begin()
    driver.send(events.VolumesFailed("no"))
    assert driver.container_status().state.waiting.message == "no"
    assert driver.container_status().lastState.HasField("terminated")


def test_token_is_mounted_in_a_pod_without_volumes_unless_it_opts_out():
    test_pod = pod()
    test_pod.spec.ClearField("automountServiceAccountToken")
    assert PodDriver(test_pod).begin() == ["MountVolumes", "sandbox 0", "image main"]
    test_pod.metadata.annotations["kubernetes.io/config.hash"] = test_pod.metadata.uid = "static"
    assert PodDriver(test_pod).begin() == ["sandbox 0", "image main"], "static pods get no token"


def test_init_containers_run_one_after_another_before_the_others():
    driver = PodDriver(pod("main", inits=("first", "second")))
    assert driver.begin() == ["sandbox 0", "image first"]
    driver.sandbox()
    assert driver.image("first") == ["start first 0"]
    driver.started("first")
    assert driver.container_status("main").state.waiting.reason == "PodInitializing"
    assert driver.exited("first", code=0) == ["image second"]
    assert driver.image("second") == ["start second 0"]
    driver.started("second")
    assert driver.exited("second", code=0) == ["image main"]
    assert driver.condition("Initialized").status == "True"


def test_a_failing_init_container_fails_a_pod_that_never_restarts():
    driver = PodDriver(pod("main", inits=("first",), policy="Never"))
    driver.begin()
    driver.sandbox()
    driver.image("first")
    driver.started("first")
    assert driver.exited("first", code=3) == ["StopSandbox"]
    assert driver.status().phase == "Failed"


@pytest.mark.parametrize(
    ("first_delay_s", "max_delay_s", "expected"),
    [
        (1, 60, [0, 1, 2, 4, 8, 16, 32, 60, 60]),
        (10, 300, [0, 10, 20, 40, 80, 160, 300, 300, 300]),
        (1, 300, [0, 1, 2, 4, 8, 16, 32, 64, 128]),
        (1, 1, [0, *[1] * 8]),
    ],
)
def test_restart_backoff_is_exponential(first_delay_s, max_delay_s, expected):
    test_pod = pod()
    driver = PodDriver(test_pod, PodMachine(test_pod, 1000.0, max_delay_s, first_delay_s))
    driver.run()
    waits = []
    for attempt in range(9):
        before = driver.now
        issued = driver.exited(attempt=attempt)
        if "image main" not in issued:
            assert driver.container_status().state.waiting.reason == "CrashLoopBackOff"
            assert driver.container_status().restartCount == attempt
            assert driver.wait() == ["image main"]
        waits.append(driver.now - before)
        assert driver.image() == [f"start main {attempt + 1}"]
        driver.now += 1
        driver.started(attempt=attempt + 1)
        assert driver.container_status().restartCount == attempt + 1
    assert waits == expected


@pytest.mark.parametrize(
    ("labels", "code", "ran_s", "expected"),
    [
        ({COMPOSE_PROJECT: "shop"}, 0, 12, [0, 0, 0, 0]),
        ({COMPOSE_PROJECT: "shop"}, 0, 8, [0, 1, 2, 4]),
        ({COMPOSE_PROJECT: "shop"}, 1, 12, [0, 1, 2, 4]),
        ({}, 0, 12, [0, 1, 2, 4]),
    ],
)
def test_a_service_that_recycles_itself_restarts_at_once(labels, code, ran_s, expected):
    test_pod = pod()
    test_pod.metadata.labels.update(labels)
    driver = PodDriver(test_pod)
    driver.run()
    waits = []
    for attempt in range(4):
        started_at = driver.now
        driver.now = exited_at = started_at + ran_s
        ended = events.ContainerExited(
            "main", f"main-{attempt}", code, "", "", started_at, exited_at
        )
        if "image main" not in driver.send(ended):
            driver.wait()
        waits.append(driver.now - exited_at)
        driver.image()
        driver.started(attempt=attempt + 1)
    assert waits == expected


def test_ten_minutes_of_running_reset_the_backoff():
    driver = PodDriver(pod())
    driver.run()
    driver.exited()
    driver.image()
    driver.started(attempt=1)
    driver.now += 700
    event = events.ContainerExited("main", "main-1", 1, "Error", "", driver.now - 700, driver.now)
    assert "image main" in driver.send(event)


def test_only_the_last_dead_container_is_kept():
    driver = PodDriver(pod())
    driver.run()
    assert driver.exited() == ["image main"]
    driver.image()
    driver.started(attempt=1)
    assert driver.exited(attempt=1) == ["remove main-0"]


@pytest.mark.parametrize(
    ("policy", "code", "phase"),
    [
        ("Never", 0, "Succeeded"),
        ("Never", 1, "Failed"),
        ("OnFailure", 0, "Succeeded"),
        ("OnFailure", 1, "Running"),
        ("Always", 0, "Running"),
    ],
)
def test_restart_policies(policy, code, phase):
    driver = PodDriver(pod(policy=policy))
    driver.run()
    is_finished = driver.exited(code=code) == ["StopSandbox"]
    assert is_finished == (phase != "Running")
    assert driver.status().phase == phase


def test_a_failed_pull_backs_off_and_is_reported():
    driver = PodDriver(pod())
    driver.begin()
    failed = events.ImageFailed("main", "ErrImagePull", "not found")
    assert driver.send(failed, message=True) == ["event Failed", "event Failed"]
    assert driver.container_status().state.waiting.reason == "ErrImagePull"
    assert driver.wait() == ["image main"]
    driver.send(failed)
    waiting = driver.container_status().state.waiting
    assert waiting.reason == "ImagePullBackOff"
    assert waiting.message == 'Back-off pulling image "image:1": ErrImagePull: not found'
    driver.wait()
    driver.image()
    assert driver.container_status().state.waiting.reason == "ContainerCreating"


def test_missing_configuration_is_reported_and_retried_with_the_same_attempt():
    driver = PodDriver(pod())
    driver.begin()
    driver.sandbox()
    driver.image()
    failed = events.ContainerFailed(
        "main", 0, "CreateContainerConfigError", 'configmap "a" not found'
    )
    assert driver.send(failed) == []
    assert driver.container_status().state.waiting.message == 'configmap "a" not found'
    assert driver.wait() == ["image main"]
    assert driver.image() == ["start main 0"]
    assert driver.container_status().state.waiting.reason == "CreateContainerConfigError"
    driver.started()
    assert driver.container_status().state.HasField("running")


def test_a_command_that_does_not_exist_is_a_crash():
    driver = PodDriver(pod())
    driver.begin()
    driver.sandbox()
    driver.image()
    failed = events.ContainerFailed("main", 0, "RunContainerError", "no such file", "main-0")
    driver.send(failed)
    status = driver.container_status()
    assert status.state.waiting.reason == "RunContainerError"
    assert status.lastState.terminated.exitCode == 128
    driver.wait()
    assert driver.image() == ["start main 1"]


def test_a_failed_sandbox_is_retried_with_a_new_attempt_number():
    driver = PodDriver(pod())
    driver.begin()
    assert driver.send(events.SandboxFailed(0, "no network")) == []
    assert driver.wait() == ["sandbox 1"]
    assert driver.send(events.SandboxStarted(0, "late", "10.0.0.1")) == []


def test_dead_sandbox_stops_its_containers_and_the_pod_restarts():
    driver = PodDriver(pod("main", inits=("first",)))
    driver.begin()
    driver.sandbox()
    driver.image("first")
    driver.started("first")
    driver.exited("first", code=0)
    driver.image()
    driver.started()
    assert driver.send(events.SandboxExited("sandbox-0")) == ["stop main 0"]
    assert driver.exited(code=137) == ["RemoveSandbox", "sandbox 1", "image first"]


@pytest.mark.parametrize("first", ["end", "memory"])
def test_oom_kill_is_reported_in_either_event_order(first):
    """`first` says which event arrives first: the exit ("end") or the OOM kill ("memory")."""
    driver = PodDriver(pod(policy="Never"))
    driver.run()
    oom_event = events.ContainerOutOfMemory("main", "main-0")
    if first == "memory":
        driver.send(oom_event)
        driver.exited(code=137)
    else:
        driver.exited(code=137)
        driver.machine.dirty = False
        driver.send(oom_event)
    assert driver.machine.dirty
    terminated = driver.container_status().state.terminated
    assert (terminated.exitCode, terminated.reason) == (137, "OOMKilled")


def test_oom_reason_applies_to_one_run_only():
    driver = PodDriver(pod())
    driver.run()
    driver.send(events.ContainerOutOfMemory("main", "main-0"))
    driver.exited(code=137)
    driver.image()
    driver.started(attempt=1)
    assert driver.container_status().lastState.terminated.reason == "OOMKilled"
    driver.exited(attempt=1, code=137)
    assert driver.container_status().lastState.terminated.reason == "Error"


def test_a_changed_image_replaces_the_container_whatever_the_policy():
    driver = PodDriver(pod(policy="Never"))
    driver.run()
    changed = core.Pod()
    changed.CopyFrom(driver.pod)
    changed.spec.containers[0].image = "image:2"
    assert driver.send(events.PodChanged(changed)) == ["stop main 30"]
    assert driver.exited(code=0) == ["image main"]


@pytest.mark.parametrize("fails", [False, True])
def test_an_image_that_changes_while_the_container_starts_is_not_missed(fails: bool):
    driver = PodDriver(pod())
    driver.begin()
    driver.sandbox()
    assert driver.image() == ["start main 0"]
    changed = pod()
    changed.spec.containers[0].image = "image:2"
    assert driver.send(events.PodChanged(changed)) == []
    if fails:  # The next start uses the new image.
        driver.send(events.ContainerFailed("main", 0, "CreateContainerError", "no"))
        driver.wait()
        driver.image()
    assert driver.started() == ([] if fails else ["stop main 30"])


def test_observed_generation_is_updated_even_if_there_is_nothing_to_do():
    """A new generation is reported as observed even if the node has nothing to do for it."""
    driver = PodDriver(pod())
    driver.run()
    driver.machine.dirty = False
    changed = pod()
    changed.metadata.generation = 2
    assert driver.send(events.PodChanged(changed)) == []
    assert driver.machine.dirty
    assert driver.status().observedGeneration == 2


def test_active_deadline_fails_the_pod():
    test_pod = pod()
    test_pod.spec.activeDeadlineSeconds = 5
    driver = PodDriver(test_pod)
    driver.run()
    assert driver.wait() == ["stop main 30"]
    assert driver.exited(code=137) == ["StopSandbox"]
    assert driver.status().phase == "Failed"
    assert driver.status().reason == "DeadlineExceeded"


def test_shortened_active_deadline_can_expire_immediately():
    test_pod = pod()
    driver = PodDriver(test_pod)
    driver.run()
    driver.now += 10
    with_deadline = core.Pod()
    with_deadline.CopyFrom(test_pod)
    with_deadline.spec.activeDeadlineSeconds = 5
    assert driver.send(events.PodChanged(with_deadline), message=True) == [
        "event DeadlineExceeded",
        "event Killing",
        "stop main 30",
    ]


def test_an_evicted_pod_stays_failed_after_an_agent_restart():
    test_pod = pod()
    driver = PodDriver(test_pod)
    driver.run()
    issued = driver.send(events.PodEvicted("The node was low on resource: memory. ", 1, True))
    assert issued[-1] == "stop main 1"
    assert driver.send(events.PodEvicted("again", 1)) == []
    assert driver.exited(code=137) == ["CleanPod"]
    assert driver.send(events.PodCleaned()) == []  # The Pod object is not deleted.
    status = driver.status()
    assert (status.phase, status.reason) == ("Failed", "Evicted")
    condition = {item.type: item for item in status.conditions}["DisruptionTarget"]
    assert (condition.status, condition.reason) == ("True", "TerminationByKubelet")
    test_pod.status.CopyFrom(status)
    restarted = PodDriver(test_pod)
    restarted.begin()
    assert restarted.status().reason == "Evicted"
    assert restarted.status().message == "The node was low on resource: memory. "
    assert [item.type for item in restarted.status().conditions].count("DisruptionTarget") == 1


def test_node_shutdown_terminates_the_pod():
    driver = PodDriver(pod())
    driver.run()
    assert driver.send(events.HostShuttingDown(20))[-1] == "stop main 20"
    driver.exited(code=0)
    status = driver.status()
    assert (status.phase, status.reason) == ("Failed", "Terminated")
    assert status.message == "Pod was terminated in response to imminent node shutdown."
    driver = PodDriver(pod())
    driver.run()
    driver.send(events.PodChanged(deleted(pod(), 300)))
    assert driver.send(events.HostShuttingDown(5)) == ["stop main 5"]


def test_a_finished_pod_is_left_alone_after_an_agent_restart():
    test_pod = pod(policy="Never")
    test_pod.status.phase = "Succeeded"
    driver = PodDriver(test_pod)
    assert driver.begin() == []
    assert not driver.machine.dirty
    assert driver.send(events.PodChanged(deleted(test_pod))) == ["CleanPod"]
