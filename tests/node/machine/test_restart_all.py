"""Test the restart rule action RestartAllContainers in the pod state machine.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. `found` and `sandbox` build the containers
and the sandbox that a restarted agent finds in the runtime.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.machine import adoption, events
from holdfast.runtime.interface import ContainerState, RuntimeContainer
from tests.node.machine.adoption import found, sandbox
from tests.node.machine.driver import PodDriver, deleted, pod

CONDITION = "AllContainersRestarting"


def pod_with_rule(source: str = "main", code: int = 42) -> core.Pod:
    """Return a `restartPolicy: Never` pod that starts over when `source` exits with `code`."""
    test_pod = pod("main", "other", inits=("setup",), policy="Never")
    test_pod.spec.containers[1].lifecycle.preStop.sleep.seconds = 9
    for container in (*test_pod.spec.initContainers, *test_pod.spec.containers):
        if container.name == source:
            container.restartPolicy = "Never"
            rule = container.restartPolicyRules.add(action="RestartAllContainers")
            rule.exitCodes.operator = "In"
            rule.exitCodes.values.append(code)
    return test_pod


def run_all(driver: PodDriver, attempt: int) -> None:
    """Complete the init container, and start the other two."""
    assert driver.image("setup") == [f"start setup {attempt}"]
    driver.started("setup", attempt)
    driver.exited("setup", attempt, code=0)
    for name in ("main", "other"):
        assert driver.image(name) == [f"start {name} {attempt}"]
        driver.started(name, attempt)


def running_pod() -> PodDriver:
    driver = PodDriver(pod_with_rule())
    driver.begin()
    driver.sandbox()
    run_all(driver, 0)
    return driver


def exited(name: str, code: int) -> RuntimeContainer:
    return found(name, state=ContainerState.EXITED, code=code)


def restart_agent(driver: PodDriver, *containers: RuntimeContainer) -> list[str]:
    """Return the first instructions of an agent that finds `containers` and the latest status."""
    test_pod = pod_with_rule()
    test_pod.status.CopyFrom(driver.status())
    return PodDriver(test_pod, adoption.adopt(test_pod, [sandbox()], containers, 1000.0)).begin()


def test_matching_exit_restarts_all_containers_in_the_same_sandbox() -> None:
    driver = running_pod()
    assert driver.condition(CONDITION).status == "False"
    assert driver.exited(code=42) == ["stop other 2"], "the preStop hook must not run"
    assert driver.condition(CONDITION).status == "True"
    assert driver.exited("other", code=137) == ["image setup"]
    assert driver.condition(CONDITION).status == "False"
    assert (driver.status().phase, driver.condition("Initialized").status) == ("Running", "True")
    for name in ("setup", "main", "other"):
        assert driver.container_status(name).state.waiting.reason == "RestartingAllContainers"
    run_all(driver, 1)
    assert driver.condition("Ready").status == "True"
    for name, code in (("setup", 0), ("main", 42), ("other", 137)):
        status = driver.container_status(name)
        assert status.restartCount == 1
        assert status.lastState.HasField("terminated")
        assert status.lastState.terminated.exitCode == code


def test_other_exit_code_follows_the_policy() -> None:
    driver = running_pod()
    assert driver.exited(code=1) == []
    assert driver.container_status("other").state.HasField("running")


def test_completed_container_runs_again_and_repeated_restarts_are_delayed() -> None:
    driver = running_pod()
    driver.exited("other", code=0)
    assert driver.exited(code=42) == ["image setup"]
    run_all(driver, 1)
    driver.exited(attempt=1, code=42)
    assert driver.container_status().state.waiting.reason == "CrashLoopBackOff"


def test_rule_of_an_init_container_can_match_success() -> None:
    driver = PodDriver(pod_with_rule("setup", code=0))
    driver.run("setup")
    assert driver.exited("setup", code=0) == ["image setup"]


def test_deletion_ends_the_restart() -> None:
    driver = running_pod()
    driver.exited(code=42)
    driver.send(events.PodChanged(deleted(driver.pod)))
    assert driver.exited("other", code=137) == ["CleanPod"]
    assert (driver.status().phase, driver.condition(CONDITION).reason) == ("Failed", "PodFailed")


def test_restarted_agent_acts_on_an_exit_that_it_missed() -> None:
    containers = (exited("setup", 0), exited("main", 42), found("other"))
    assert restart_agent(running_pod(), *containers) == ["stop other 2"]


def test_restarted_agent_continues_with_the_init_containers() -> None:
    driver = running_pod()
    driver.exited(code=42)
    driver.exited("other", code=137)
    containers = (exited("setup", 0), exited("main", 42), exited("other", 137))
    assert restart_agent(driver, *containers) == ["image setup"]
    driver.image("setup")
    driver.started("setup", 1)
    second_setup = found("setup", 1)._replace(started_at=995.0)
    assert restart_agent(driver, *containers, second_setup) == []
