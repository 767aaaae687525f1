"""Test sidecar containers and per-container restart rules in the pod state machine.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. For example, "image log" means "ensure the
image of container log", and "stop main 30" means "stop container main with a 30 s grace period".
`found` and `sandbox` build the containers and the sandbox that a restarted agent finds.
"""

from __future__ import annotations

import pytest

from holdfast.node.machine import adoption, events
from holdfast.node.machine.events import ProbeKind
from holdfast.runtime.interface import ContainerState
from tests.node.machine.adoption import found, sandbox
from tests.node.machine.driver import PodDriver, deleted, pod


def running_pod(**options):
    """Return a running pod with the sidecars "log" and "mesh" and the init container "setup"."""
    driver = PodDriver(pod(inits=("log", "setup", "mesh"), sidecars=("log", "mesh"), **options))
    driver.begin()
    driver.sandbox()
    for name in ("log", "setup", "mesh"):
        driver.image(name)
        driver.started(name)
        if name == "setup":
            driver.exited(name, code=0)
    driver.image()
    driver.started()
    return driver


def test_next_init_container_waits_for_the_sidecar_to_start():
    test_pod = pod(inits=("log", "setup"), sidecars=("log",))
    test_pod.spec.initContainers[0].startupProbe.handler.httpGet.path = "/"
    driver = PodDriver(test_pod)
    assert driver.begin() == ["sandbox 0", "image log"]
    driver.sandbox()
    driver.image("log")
    assert driver.started("log") == ["probe log Startup"]
    assert driver.condition("Initialized").message == (
        "containers with incomplete status: [log setup]"
    )
    success = events.ProbeFinished("log", "log-0", ProbeKind.STARTUP, True, "")
    assert driver.send(success) == ["image setup"]
    driver.image("setup")
    driver.started("setup")
    # A sidecar can restart without affecting the containers that started after it.
    assert driver.exited("log") == ["image log"]
    assert driver.exited("setup", code=0) == ["image main"]


def test_sidecar_counts_towards_pod_readiness():
    driver = running_pod()
    assert driver.status().phase == "Running"
    assert driver.condition("Ready").status == "True"
    assert driver.container_status("log").ready
    assert driver.container_status("setup").ready
    assert driver.exited("mesh", code=0) == ["image mesh"]
    assert driver.condition("Ready").message == "containers with unready status: [mesh]"
    assert driver.condition("Initialized").status == "True"
    assert driver.status().phase == "Running"


def test_sidecars_are_stopped_last_and_in_reverse_order():
    driver = running_pod()
    assert driver.send(events.PodChanged(deleted(driver.pod))) == ["stop main 30"]
    driver.now += 10
    assert driver.exited(code=0) == ["stop mesh 20"]
    assert driver.exited("mesh", code=0) == ["stop log 20"]
    assert driver.exited("log", code=0) == ["CleanPod"]


def test_sidecars_get_two_seconds_after_the_grace_period():
    driver = running_pod()
    driver.send(events.PodChanged(deleted(driver.pod)))
    assert driver.wait() == ["stop log 2", "stop mesh 2"]


@pytest.mark.parametrize(("code", "phase"), [(0, "Succeeded"), (1, "Failed")])
def test_sidecars_are_stopped_when_the_pod_finishes(code, phase):
    driver = running_pod(policy="Never")
    assert driver.exited(code=code) == ["stop mesh 30"]
    assert driver.status().phase == "Running"
    assert driver.exited("mesh", code=143) == ["stop log 30"]
    assert driver.exited("log", code=137) == ["StopSandbox"]
    assert driver.status().phase == phase


def test_a_failed_init_container_stops_earlier_sidecars():
    driver = PodDriver(pod(inits=("log", "setup"), sidecars=("log",), policy="Never"))
    driver.begin()
    driver.sandbox()
    for name in ("log", "setup"):
        driver.image(name)
        driver.started(name)
    assert driver.exited("setup", code=1) == ["stop log 30"]
    assert driver.exited("log", code=0) == ["StopSandbox"]
    assert driver.status().phase == "Failed"
    assert driver.condition("Initialized").status == "False"


def test_a_restarted_agent_restarts_an_exited_sidecar():
    test_pod = pod(inits=("log",), sidecars=("log",))
    exited = found("log", state=ContainerState.EXITED, code=1)
    machine = adoption.adopt(test_pod, [sandbox()], [exited, found()], 1000.0)
    assert PodDriver(test_pod, machine).begin() == ["image log"]
    assert machine.initialized


@pytest.mark.parametrize(
    ("container_policy", "codes", "operator", "code", "restarts"),
    [
        ("Always", [], "In", 0, True),
        ("OnFailure", [], "In", 0, False),
        ("OnFailure", [], "In", 1, True),
        ("Never", [], "In", 1, False),
        ("Never", [42], "In", 42, True),
        ("Never", [42], "In", 1, False),
        ("Never", [42], "NotIn", 1, True),
        ("Never", [42], "NotIn", 42, False),
    ],
)
def test_container_restart_rules_override_the_pod(
    container_policy, codes, operator, code, restarts
):
    """The container's own policy and rules override the pod's `restartPolicy: Never`."""
    test_pod = pod("main", "other", policy="Never")
    test_pod.spec.containers[0].restartPolicy = container_policy
    if codes:
        rule = test_pod.spec.containers[0].restartPolicyRules.add(action="Restart")
        rule.exitCodes.operator = operator
        rule.exitCodes.values.extend(codes)
    driver = PodDriver(test_pod)
    driver.run("main", "other")
    assert driver.exited(code=code) == (["image main"] if restarts else [])
