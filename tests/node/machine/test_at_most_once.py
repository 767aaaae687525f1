"""Test that a `restartPolicy: Never` pod runs at most once (invariant I11).

Also test that a final status never changes.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. `found` and `sandbox` build a container and
a sandbox as a restarted agent finds them in the runtime.

In the test names, a start that "counts" is treated as the pod's one run, so the pod fails instead
of starting again.
"""

from __future__ import annotations

import pytest

from holdfast.node.machine import events
from holdfast.node.machine.containers import StartCheckpoint
from holdfast.runtime.interface import ContainerState
from tests.node.machine.adoption import found, restart_agent, sandbox
from tests.node.machine.driver import PodDriver, deleted, pod

STARTED = {"main": StartCheckpoint(0, "main-0")}
"""Checkpoints that record that the previous agent began to start attempt 0 of "main"."""


def start_pod(test_pod, *names):
    """Return a driver for the pod, with the named containers started."""
    driver = PodDriver(test_pod)
    driver.run(*names)
    return driver


def test_a_running_pod_whose_containers_are_gone_fails():
    driver = restart_agent(start_pod(pod(policy="Never")))
    assert driver.begin() == []
    assert driver.status().phase == "Failed"
    assert driver.container_status().state.terminated.exitCode == 137
    assert driver.container_status().restartCount == 0


def test_an_unreported_start_counts_as_a_run():
    driver = restart_agent(PodDriver(pod(policy="Never")), checkpoints=STARTED)
    assert driver.begin() == []
    assert driver.status().phase == "Failed"


def test_a_pod_that_never_started_still_starts():
    assert restart_agent(PodDriver(pod(policy="Never"))).begin() == ["sandbox 0", "image main"]


def test_a_container_in_its_post_start_hook_counts_as_a_run():
    test_pod = pod(policy="Never")
    test_pod.spec.containers[0].lifecycle.postStart.sleep.seconds = 5
    driver = restart_agent(start_pod(test_pod))
    assert driver.begin() == []
    assert driver.status().phase == "Failed"


def test_a_created_container_is_reused_unless_the_machine_rebooted():
    created = [found(state=ContainerState.CREATED)]
    driver = restart_agent(PodDriver(pod(policy="Never")), [sandbox()], created, STARTED)
    driver.begin()
    assert driver.image() == ["start main 0"]
    driver = restart_agent(PodDriver(pod(policy="Never")), [sandbox(ready=False)], created, STARTED)
    assert driver.begin() == ["StopSandbox"]
    assert driver.status().phase == "Failed"


@pytest.mark.parametrize(("step", "phase"), [("start", "Failed"), ("create", "Pending")])
def test_an_interrupted_start_counts_as_a_run_if_the_process_may_have_run(step, phase):
    message = f"failed to {step} containerd task: context canceled"
    interrupted = found(state=ContainerState.EXITED, code=128)._replace(
        started_at=0.0, message=message
    )
    driver = restart_agent(PodDriver(pod(policy="Never")), [sandbox()], [interrupted], STARTED)
    driver.begin()
    assert driver.status().phase == phase


def test_a_completed_init_container_does_not_run_again():
    before = start_pod(pod(inits=("migrate",), policy="Never"), "migrate")
    before.exited("migrate", code=0)
    driver = restart_agent(before)
    assert driver.begin() == []
    assert (driver.status().phase, driver.status().reason) == ("Failed", "SandboxLost")
    assert before.send(events.SandboxExited("sandbox-0")) == ["StopSandbox"]
    assert before.status().phase == "Failed"


def test_a_container_that_succeeded_keeps_its_result_beside_one_that_restarts():
    before = start_pod(pod("a", "b", policy="OnFailure"), "a", "b")
    before.exited("a", code=0)
    driver = restart_agent(before)
    assert driver.begin() == ["sandbox 0", "image b"]
    assert driver.container_status("a").state.terminated.reason == "Completed"


@pytest.mark.parametrize("code", [0, 3])
def test_a_final_status_survives_the_loss_of_its_containers(code):
    before = start_pod(pod(policy="Never"))
    before.exited(code=code)
    driver = restart_agent(before)
    assert driver.begin() == []
    assert driver.status() == before.status()
    assert driver.machine.find("main").ended.exit_code == code, "serving logs needs this record"
    driver.send(events.PodChanged(deleted(driver.pod)))
    assert driver.status() == before.status()


def test_a_failed_pod_does_not_become_pending_when_it_is_deleted():
    driver = start_pod(pod(inits=("first",), policy="Never"), "first")
    driver.exited("first")
    driver.send(events.PodChanged(deleted(driver.pod)))
    assert driver.status().phase == "Failed"


def test_down_fails_a_never_pod_even_if_it_exits_cleanly():
    """In this test and the next two, "down" is `holdfast down`, which sends `NodeStopping`."""
    driver = start_pod(pod(policy="Never"))
    assert driver.send(events.NodeStopping(30)) == ["stop main 30"]
    driver.exited(code=0)
    assert (driver.status().phase, driver.status().reason) == ("Failed", "Terminated")


@pytest.mark.parametrize("policy", ["Always", "OnFailure"])
@pytest.mark.parametrize("kept", [False, True])
def test_down_suspends_other_pods_and_up_resumes_them(policy, kept):
    """`kept` says whether the runtime still has the sandbox and the exited container."""
    before = start_pod(pod(policy=policy))
    assert before.send(events.NodeStopping(10)) == ["stop main 10"]
    assert before.exited(code=0) == []
    assert before.status().phase == "Running"
    leftovers = ([sandbox()], [found(state=ContainerState.EXITED)]) if kept else ()
    driver = restart_agent(restart_agent(before, *leftovers), *leftovers)
    driver.begin()
    assert "start main 1" in driver.sandbox() + driver.image()
    assert driver.status().containerStatuses[0].lastState.terminated.reason == "NodeStopped"


def test_down_runs_pre_stop_first_and_stops_sidecars_last():
    test_pod = pod(inits=("proxy",), sidecars=("proxy",))
    test_pod.spec.containers[0].lifecycle.preStop.sleep.seconds = 1
    driver = start_pod(test_pod, "proxy", "main")
    assert driver.send(events.NodeStopping(30)) == ["hook main PreStop 30"]
    assert driver.finish_hook() == ["stop main 30"]
    assert driver.exited(code=0) == ["stop proxy 30"]
    assert driver.exited("proxy", code=0) == []
