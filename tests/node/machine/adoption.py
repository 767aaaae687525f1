"""What a restarted agent finds in the runtime, and a pod's state machine after that."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.machine import adoption
from holdfast.node.specs.builder import fingerprint
from holdfast.runtime.interface import ANNOTATION_HASH, ContainerState, RuntimeContainer, Sandbox
from tests.node.machine.driver import PodDriver, pod


def found(name="main", attempt=0, state=ContainerState.RUNNING, code=0, mark=None, image="image:1"):
    """Return a container as the runtime lists it.

    Its spec hash is `mark`, or by default the hash of a spec with the given `image`.
    """
    spec = pod(name).spec.containers[0]
    spec.image = image
    started = 900.0 if state is not ContainerState.CREATED else 0.0
    return RuntimeContainer(
        id=f"{name}-{attempt}",
        sandbox_id="sandbox-0",
        name=name,
        attempt=attempt,
        state=state,
        image="image:1",
        image_ref="ref",
        created_at=899.0,
        labels={},
        annotations={ANNOTATION_HASH: mark or fingerprint(spec)},
        started_at=started,
        finished_at=990.0 if state is ContainerState.EXITED else 0.0,
        exit_code=code,
        reason="Error" if code else "Completed",
    )


def sandbox(attempt=0, ready=True):
    return Sandbox(
        f"sandbox-{attempt}", "uid-1", "web", "default", attempt, ready, 899.0, {}, "10.0.0.9"
    )


def adopted(test_pod, sandboxes, containers):
    """Return a driver for the pod, after it has adopted these sandboxes and containers."""
    return PodDriver(test_pod, adoption.adopt(test_pod, sandboxes, containers, 1000.0))


def restart_agent(driver, sandboxes=(), containers=(), checkpoints=None):
    """Return the same pod under a new agent, with the status that the old agent last reported."""
    test_pod = core.Pod()
    test_pod.CopyFrom(driver.pod)
    test_pod.status.CopyFrom(driver.status())
    machine = adoption.adopt(test_pod, sandboxes, containers, 1000.0, checkpoints=checkpoints or {})
    return PodDriver(test_pod, machine)
