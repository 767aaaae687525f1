"""Test ephemeral containers in the pod state machine: they run once and can target a container.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. `found` builds a container that a restarted
agent finds in the runtime, and `adopted` returns a driver that has taken over such containers.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.machine import events, instructions
from holdfast.runtime.interface import ContainerState
from tests.node.machine.adoption import adopted, found, sandbox
from tests.node.machine.driver import PodDriver, deleted, pod


def with_debugger(test_pod: core.Pod, target: str = "") -> core.Pod:
    """Return a copy of the pod with an ephemeral container named "debugger"."""
    copy = core.Pod()
    copy.CopyFrom(test_pod)
    new = copy.spec.ephemeralContainers.add(targetContainerName=target or None)
    new.ephemeralContainerCommon.name, new.ephemeralContainerCommon.image = "debugger", "image:2"
    return copy


def start_debugging(target: str = "", **options: Any) -> PodDriver:
    """Return a running pod whose ephemeral container is about to start."""
    driver = PodDriver(pod(**options))
    driver.run()
    assert driver.send(events.PodChanged(with_debugger(driver.pod, target))) == ["image debugger"]
    return driver


def test_ephemeral_container_runs_once_without_affecting_the_pod() -> None:
    driver = start_debugging()
    assert driver.image("debugger") == ["start debugger 0"]
    assert driver.started("debugger") == []
    status = driver.container_status("debugger")
    assert status.state.HasField("running")
    assert not status.ready
    assert not status.HasField("started")
    assert driver.exited("debugger", code=3) == []
    assert driver.container_status("debugger").state.terminated.exitCode == 3
    assert driver.status().phase == "Running"
    assert driver.condition("Ready").status == "True"
    # It does not run again in the next sandbox either.
    driver.send(events.SandboxExited("sandbox-0"))
    assert "image debugger" not in driver.exited()


def test_ephemeral_container_waits_for_a_running_target() -> None:
    driver = start_debugging("main")
    driver.exited()
    assert driver.image("debugger") == []
    assert (
        "is the target container and is not running"
        in driver.container_status("debugger").state.waiting.message
    )
    driver.image()
    issued = driver.machine.handle(
        events.ContainerStarted("main", 1, "main-1", "ref", driver.now), driver.now
    )
    (start,) = [
        instruction
        for instruction in issued
        if isinstance(instruction, instructions.StartContainer)
    ]
    assert (start.container.name, start.target_id) == ("debugger", "main-1")


def test_ephemeral_container_starts_before_init_containers_finish() -> None:
    driver = PodDriver(with_debugger(pod(inits=("setup",))))
    assert driver.begin() == ["sandbox 0", "image setup", "image debugger"]


def test_pod_completion_stops_the_ephemeral_container() -> None:
    driver = start_debugging(policy="Never")
    driver.image("debugger")
    driver.started("debugger")
    assert driver.exited(code=0) == ["stop debugger 30"]
    assert driver.exited("debugger", code=137) == ["StopSandbox"]
    assert driver.status().phase == "Succeeded"


def test_pod_deletion_stops_the_ephemeral_container() -> None:
    driver = start_debugging()
    driver.image("debugger")
    driver.started("debugger")
    issued = driver.send(events.PodChanged(deleted(with_debugger(driver.pod), 5)))
    assert issued == ["stop main 5", "stop debugger 5"]


def test_a_restarted_agent_does_not_rerun_an_ephemeral_container() -> None:
    test_pod = with_debugger(pod())
    exited = found("debugger", state=ContainerState.EXITED, code=3)
    driver = adopted(test_pod, [sandbox()], [found(), exited])
    assert driver.begin() == []
    assert driver.container_status("debugger").state.terminated.exitCode == 3
    test_pod.status.CopyFrom(driver.status())
    restarted = adopted(
        test_pod, [sandbox()], [found()]
    )  # The runtime no longer has the container.
    assert restarted.begin() == []
    assert restarted.container_status("debugger").state.terminated.exitCode == 3
