"""Test in-place resizing of running pods in the pod state machine.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. `found` and `sandbox` build the container
and the sandbox that a restarted agent finds in the runtime.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.machine import adoption, events, instructions, pod_resize
from tests.node.machine.adoption import found, sandbox
from tests.node.machine.driver import PodDriver, pod

ALLOCATABLE = {"cpu": "4", "memory": "1Gi"}


def pod_requesting(cpu: str, *, anew: bool = False, generation: int = 1) -> core.Pod:
    """Return a pod whose container requests `cpu`. With `anew`, a CPU resize restarts it."""
    test_pod = pod()
    test_pod.metadata.generation = generation
    main = test_pod.spec.containers[0]
    main.resources.requests.get_or_create("cpu").string = cpu
    if anew:
        main.resizePolicy.add(resourceName="cpu", restartPolicy="RestartContainer")
    return test_pod


def request_resize(driver: PodDriver, *other_pods: PodDriver, **pod_args: Any) -> list[str]:
    """Change the pod's request, evaluate the resize, and return the instructions.

    `pod_args` holds the arguments for `pod_requesting`, and `other_pods` are the node's other pods.
    """
    issued = driver.send(events.PodChanged(pod_requesting(**pod_args, generation=2)))
    assert issued == ["evaluate resize"]
    return evaluate_resize(driver, *other_pods)


def evaluate_resize(driver: PodDriver, *other_pods: PodDriver) -> list[str]:
    """Decide whether the resize fits on a node with `other_pods`, and deliver the result."""
    machines = [driver.machine, *(other.machine for other in other_pods)]
    return driver.send(pod_resize.evaluate(driver.machine, machines, ALLOCATABLE))


def start_pod(cpu: str, *, anew: bool = False) -> PodDriver:
    """Return a driver for a running pod. With `anew`, a resize restarts its container."""
    driver = PodDriver(pod_requesting(cpu, anew=anew))
    driver.run()
    return driver


def actual_cpu(driver: PodDriver) -> str:
    return str(driver.container_status().resources.requests["cpu"].string)


def allocated_cpu(driver: PodDriver) -> str:
    return str(driver.container_status().allocatedResources["cpu"].string)


def conditions(driver: PodDriver) -> list[tuple[str, str]]:
    status = driver.status()
    return [(c.type, c.reason) for c in status.conditions if c.type.startswith("PodResize")]


def finish_resize(driver: PodDriver, error: str = "") -> list[str]:
    resources = driver.machine.containers[0].spec.resources
    return driver.send(events.ContainerResized("main", "main-0", resources, error))


def test_container_is_resized_without_a_restart() -> None:
    driver = start_pod("1")
    assert (actual_cpu(driver), allocated_cpu(driver), conditions(driver)) == ("1", "1", [])
    assert request_resize(driver, cpu="2") == ["ResizeContainer"]
    assert (actual_cpu(driver), allocated_cpu(driver)) == ("1", "2")
    assert conditions(driver) == [("PodResizeInProgress", "")]
    assert finish_resize(driver) == []
    assert (actual_cpu(driver), allocated_cpu(driver), conditions(driver)) == ("2", "2", [])
    assert driver.container_status().restartCount == 0


def test_resize_beyond_capacity_is_infeasible() -> None:
    driver = start_pod("1")
    assert request_resize(driver, cpu="5") == []
    assert conditions(driver) == [("PodResizePending", "Infeasible")]
    assert (actual_cpu(driver), allocated_cpu(driver)) == ("1", "1")
    assert driver.condition("PodResizePending").message == (
        "Node didn't have enough capacity: cpu, requested: 5000, capacity: 4000"
    )
    # A container that restarts in the meantime gets the allocated resources.
    driver.exited()
    issued = driver.machine.handle(events.ImageReady("main", "", False), driver.now)
    (start,) = [
        instruction
        for instruction in issued
        if isinstance(instruction, instructions.StartContainer)
    ]
    assert start.container.resources.requests["cpu"].string == "1"


def test_resize_is_deferred_until_there_is_room() -> None:
    driver, other = start_pod("1"), start_pod("2")
    assert request_resize(driver, other, cpu="3") == []
    assert conditions(driver) == [("PodResizePending", "Deferred")]
    assert driver.wait() == ["evaluate resize"]
    assert evaluate_resize(driver) == ["ResizeContainer"]
    assert conditions(driver) == [("PodResizeInProgress", "")]


def test_reverted_resize_clears_the_condition() -> None:
    driver = start_pod("1")
    request_resize(driver, cpu="5")
    assert driver.send(events.PodChanged(pod_requesting("1", generation=3))) == []
    assert conditions(driver) == []


def test_failed_resize_is_retried() -> None:
    driver = start_pod("1")
    request_resize(driver, cpu="2")
    assert finish_resize(driver, "busy") == []
    assert conditions(driver) == [("PodResizeInProgress", "Error")]
    assert driver.condition("PodResizeInProgress").message == "busy"
    assert driver.wait() == ["ResizeContainer"]


def test_restart_container_policy_restarts_it() -> None:
    driver = start_pod("1", anew=True)
    assert request_resize(driver, cpu="2", anew=True) == ["stop main 30"]
    assert driver.exited(code=0) == ["image main"]
    driver.image()
    driver.started(attempt=1)
    assert (actual_cpu(driver), allocated_cpu(driver), conditions(driver)) == ("2", "2", [])
    assert driver.container_status().restartCount == 1


def test_a_pod_reports_the_total_that_is_allocated_to_its_containers() -> None:
    test_pod = pod("main", "beside")
    for container in test_pod.spec.containers:
        container.resources.requests.get_or_create("cpu").string = "750m"
    driver = PodDriver(test_pod)
    driver.run("main", "beside")
    assert driver.status().allocatedResources["cpu"].string == "1500m"
    assert not driver.status().HasField("resources")


def test_the_total_counts_a_resize_only_once_it_is_allocated() -> None:
    driver = start_pod("1")
    for cpu, allocated in (("5", "1"), ("2", "2")):
        driver.send(events.PodChanged(pod_requesting(cpu, generation=10 - int(cpu))))
        evaluate_resize(driver)
        assert driver.status().allocatedResources["cpu"].string == allocated


def pod_level_request(cpu: str, generation: int = 1) -> core.Pod:
    """Return a pod with two containers and a pod-level CPU request."""
    test_pod = pod("main", "beside")
    test_pod.metadata.generation = generation
    test_pod.spec.resources.requests.get_or_create("cpu").string = cpu
    return test_pod


def test_pod_level_resize_completes_after_its_containers() -> None:
    driver = PodDriver(pod_level_request("1"))
    driver.run("main", "beside")

    def reported() -> tuple[str, str, str]:
        """Return the pod's CPU request: in its status, as allocated, and for its cgroup."""
        status, actual_pod = driver.status(), pod_resize.actual_pod(driver.machine)
        return (
            status.resources.requests["cpu"].string,
            status.allocatedResources["cpu"].string,
            actual_pod.spec.resources.requests["cpu"].string,
        )

    assert reported() == ("1", "1", "1")
    assert driver.send(events.PodChanged(pod_level_request("5", generation=2))) == [
        "evaluate resize"
    ]
    assert evaluate_resize(driver) == []
    assert conditions(driver) == [("PodResizePending", "Infeasible")]
    assert reported() == ("1", "1", "1")
    assert driver.send(events.PodChanged(pod_level_request("2", generation=3))) == [
        "evaluate resize"
    ]
    assert evaluate_resize(driver) == ["ResizeContainer", "ResizeContainer"]
    assert reported() == ("1", "2", "1")
    no_resources = core.ResourceRequirements()
    driver.send(events.ContainerResized("main", "main-0", no_resources, ""))
    assert reported() == ("1", "2", "1")
    driver.send(events.ContainerResized("beside", "beside-0", no_resources, ""))
    assert (reported(), conditions(driver)) == (("2", "2", "2"), [])

    test_pod = pod_level_request("3", generation=4)
    test_pod.status.CopyFrom(driver.status())
    restarted = PodDriver(test_pod, adoption.adopt(test_pod, [sandbox()], [found()], 1000.0))
    assert restarted.begin()[0] == "evaluate resize", "the resize must be noticed after a restart"


def pod_level_limit(cpu: str, policy: str, generation: int = 1) -> core.Pod:
    """Return a pod with a pod-level CPU limit, which "main" inherits and "beside" does not."""
    test_pod = pod_level_request("1", generation)
    test_pod.spec.resources.limits.get_or_create("cpu").string = cpu
    test_pod.spec.containers[1].resources.limits.get_or_create("cpu").string = "1"
    for container in test_pod.spec.containers:
        container.resizePolicy.add(resourceName="cpu", restartPolicy=policy)
    return test_pod


def test_resize_policy_applies_to_an_inherited_limit() -> None:
    driver = PodDriver(pod_level_limit("2", "RestartContainer"))
    driver.run("main", "beside")
    driver.send(events.PodChanged(pod_level_limit("3", "RestartContainer", generation=2)))
    assert evaluate_resize(driver) == ["stop main 30", "ResizeContainer"]


def test_pod_level_change_during_a_resize_is_applied_too() -> None:
    driver = PodDriver(pod_level_limit("2", "NotRequired"))
    driver.run("main", "beside")
    for generation, cpu in ((2, "3"), (3, "4")):
        driver.send(events.PodChanged(pod_level_limit(cpu, "NotRequired", generation)))
        evaluate_resize(driver)
    assert finish_resize(driver) == ["ResizeContainer"]
    assert finish_resize(driver) == []


def test_container_without_resources_reports_an_empty_set() -> None:
    driver = PodDriver(pod_level_request("1"))
    driver.run("main", "beside")
    assert driver.container_status().HasField("resources")


def test_restarted_agent_resumes_a_resize() -> None:
    driver = start_pod("1")
    test_pod = pod_requesting("2", generation=2)
    test_pod.status.CopyFrom(driver.status())
    machine = adoption.adopt(test_pod, [sandbox()], [found()], 1000.0)
    restarted = PodDriver(test_pod, machine)
    assert restarted.begin() == ["evaluate resize"]
    assert actual_cpu(restarted) == "1"
    assert evaluate_resize(restarted) == ["ResizeContainer"]
