"""Test how `rollout status` describes pods that are not running."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rollout import status as rollout_status

PULL_ERROR = 'ErrImagePull: Failed to pull image "x:1": not found'


@pytest.mark.parametrize(
    ("reason", "message", "expected"),
    [
        ("ContainerCreating", "", ""),
        ("ErrImagePull", PULL_ERROR.partition(": ")[2], f'container "a": {PULL_ERROR}'),
        (
            "ImagePullBackOff",
            f'Back-off pulling image "x:1": {PULL_ERROR}',
            f'container "a": {PULL_ERROR}',
        ),
        (
            "CreateContainerConfigError",
            "no key",
            'container "a": CreateContainerConfigError: no key',
        ),
    ],
)
def test_problem_message_is_stable_across_retries(reason: str, message: str, expected: str) -> None:
    """ErrImagePull and ImagePullBackOff alternate, so both must give the same text."""
    pod = core.Pod()
    status = pod.status.containerStatuses.add(name="a")
    status.state.waiting.reason, status.state.waiting.message = reason, message
    assert rollout_status.pod_problem(pod) == expected


def test_a_sidecar_that_was_stopped_after_the_failure_is_not_blamed() -> None:
    pod = core.Pod()
    pod.spec.initContainers.add(name="side", restartPolicy="Always")
    pod.status.initContainerStatuses.add(name="side").state.terminated.exitCode = 143
    pod.status.containerStatuses.add(name="main").state.terminated.exitCode = 1
    assert rollout_status.pod_problem(pod).startswith('container "side"')
    pod.status.phase = "Failed"
    assert rollout_status.pod_problem(pod) == 'container "main" ended: Error, exit code 1'
