"""Test that neither a revision nor a Job is blamed for the stops of a pod's node."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rollout.status import pod_problem
from holdfast.control.controllers.job.pods import restart_count
from holdfast.control.features.rollouts import pod_checks as health

NOW, DEADLINE_S = 10_000, 60


def restarted(count: int, reason: str) -> list[health.PlacedPod]:
    """Return a pod that ended long ago, has just started again, and is not ready yet."""
    ended = {"reason": reason, "exitCode": 143, "finishedAt": {"seconds": 100}}
    pod = core.Pod(spec={"initContainers": [{"name": "init"}]})
    pod.status.initContainerStatuses.add(name="init", restartCount=count)
    main = pod.status.containerStatuses.add(
        name="main", restartCount=count, lastState={"terminated": ended}
    )
    main.state.running.startedAt.seconds = NOW
    return [health.PlacedPod(pod, 0)]


@pytest.mark.parametrize("reason", ["NodeStopped", "ContainerStatusUnknown", "Unknown"])
def test_a_stop_is_no_crash_and_restarts_the_deadline(reason: str) -> None:
    pods = restarted(6, reason)
    examined = health.examine(pods, {}, DEADLINE_S, 0, NOW)
    assert (examined.failure, examined.due_at) == ("", NOW + DEADLINE_S)
    assert not pod_problem(pods[0].pod)
    assert not restart_count(pods[0].pod)


def test_only_the_crashes_after_a_stop_count() -> None:
    excused = health.excused_restarts(restarted(6, "NodeStopped"), {})
    for count, has_failed in ((8, False), (9, True)):
        pods = restarted(count, "Error")
        excused = health.excused_restarts(pods, excused)
        failure = health.examine(pods, {}, DEADLINE_S, NOW, NOW, excused).failure
        assert ("restarted 3 times" in failure) if has_failed else not failure
