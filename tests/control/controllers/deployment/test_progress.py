"""Table tests for a Deployment's status, which must match what Kubernetes' controller writes."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import readiness
from holdfast.control.cache import CacheEntry
from holdfast.control.controllers.deployment import progress
from holdfast.control.controllers.deployment.sizes import DesiredScale
from holdfast.control.controllers.supervision import Supervision
from holdfast.control.store.commands import Key

NOW = 1_800_000_000
DEADLINE_S = 600
DESIRED = DesiredScale(3, 1, 1)
CREATED_AT = NOW - 10_000


class Pods(NamedTuple):
    """The replica counts of a ReplicaSet."""

    desired: int = 3
    current: int = 3
    ready: int = 3
    available: int = 3
    terminating: int | None = 0
    created_at: int = CREATED_AT
    """The creation time of the ReplicaSet, in Unix seconds."""


class ProgressingCondition(NamedTuple):
    """A Progressing condition."""

    reason: str
    message: str = 'ReplicaSet "new" is progressing.'
    at: int = NOW - 100
    """The condition's `lastUpdateTime`, in Unix seconds."""


def entry(name: str, pods: Pods) -> CacheEntry:
    """Return the cache entry of a ReplicaSet with the replica counts `pods`."""
    message = apps.ReplicaSet()
    message.metadata.name = name
    message.metadata.creationTimestamp.seconds = pods.created_at
    message.spec.replicas = pods.desired
    status = message.status
    status.observedGeneration = 1
    status.replicas, status.readyReplicas = pods.current, pods.ready
    status.availableReplicas = pods.available
    if pods.terminating is not None:
        status.terminatingReplicas = pods.terminating
    return CacheEntry(Key("replicasets.apps", "default", name), 1, 1, message, b"")


def make_deployment(
    previous: ProgressingCondition | None, new: Pods | None, old_sets: tuple[Pods, ...]
) -> apps.Deployment:
    """Return a Deployment whose status has these replica counts and this Progressing condition."""
    deployment = apps.Deployment()
    deployment.metadata.name = "web"
    deployment.metadata.generation = deployment.status.observedGeneration = 2
    deployment.metadata.creationTimestamp.seconds = CREATED_AT
    deployment.spec.replicas = 3
    deployment.spec.progressDeadlineSeconds = DEADLINE_S
    deployment.status.CopyFrom(compute_progress(deployment, new, old_sets, NOW - 100).status)
    del deployment.status.conditions[:]
    if previous is not None:
        condition = deployment.status.conditions.add(
            type="Progressing", status="True", reason=previous.reason, message=previous.message
        )
        condition.lastUpdateTime.seconds = condition.lastTransitionTime.seconds = previous.at
    return deployment


def compute_progress(
    deployment: apps.Deployment,
    new: Pods | None,
    old_sets: tuple[Pods, ...] = (),
    now: int = NOW,
    rejection: str = "",
) -> progress.DeploymentProgress:
    """Compute the Deployment's status from the counts of its new and old ReplicaSets.

    `rejection` is the error message, if any, from a failure to create the new ReplicaSet.
    """
    sets = [entry(f"old{number}", pods) for number, pods in enumerate(old_sets)]
    new_set = entry("new", new) if new else None
    return progress.compute_status(deployment, new_set, sets, DESIRED, now, rejection)


ALL = Pods()
"""A ReplicaSet with all of its replicas available."""
NONE = Pods(0, 0, 0, 0)
"""A ReplicaSet that is scaled to zero."""
YOUNG = Pods(1, 0, 0, 0, created_at=NOW - 1)
"""A ReplicaSet that was created a second ago and has no pods yet."""
STUCK = Pods(1, 1, 0, 0)
"""A ReplicaSet whose only pod is not ready."""
OLD_SET_DONE = 'ReplicaSet "old0" has successfully progressed.'
DONE = 'ReplicaSet "new" has successfully progressed.'
PROGRESSING = 'ReplicaSet "new" is progressing.'
TIMED_OUT = 'ReplicaSet "new" has timed out progressing.'


@pytest.mark.parametrize(
    ("old_condition", "new_before", "new", "olds", "expected"),
    [
        # A rollout of a new template starts.
        (
            ProgressingCondition("NewReplicaSetAvailable", OLD_SET_DONE),
            None,
            YOUNG,
            (ALL,),
            ("True", "NewReplicaSetCreated", 'Created new replica set "new"'),
        ),
        (
            ProgressingCondition("NewReplicaSetAvailable", OLD_SET_DONE),
            None,
            YOUNG._replace(current=1),
            (ALL,),
            ("True", "ReplicaSetUpdated", PROGRESSING),
        ),
        (
            ProgressingCondition(
                "ReplicaSetUpdated", 'ReplicaSet "old0" is progressing.', NOW - 599
            ),
            None,
            YOUNG,
            (STUCK, ALL),
            ("True", "NewReplicaSetCreated", 'Created new replica set "new"'),
        ),
        (
            ProgressingCondition("NewReplicaSetAvailable", OLD_SET_DONE),
            NONE,
            NONE,
            (ALL,),
            ("True", "FoundNewReplicaSet", 'Found new replica set "new"'),
        ),
        (None, STUCK, STUCK, (ALL,), ("True", "FoundNewReplicaSet", 'Found new replica set "new"')),
        (
            ProgressingCondition(
                "ReplicaSetCreateError", 'Failed to create new replica set "new": no'
            ),
            None,
            YOUNG,
            (ALL,),
            ("True", "NewReplicaSetCreated", 'Created new replica set "new"'),
        ),
        # The rollout progresses and completes.
        (
            ProgressingCondition("NewReplicaSetCreated", 'Created new replica set "new"'),
            YOUNG,
            STUCK,
            (ALL,),
            ("True", "ReplicaSetUpdated", PROGRESSING),
        ),
        (
            ProgressingCondition("ReplicaSetUpdated", PROGRESSING, NOW - 599),
            STUCK,
            ALL,
            (NONE,),
            ("True", "NewReplicaSetAvailable", DONE),
        ),
        (
            ProgressingCondition("ProgressDeadlineExceeded", TIMED_OUT),
            STUCK,
            Pods(1, 1, 1, 1),
            (ALL,),
            ("True", "ReplicaSetUpdated", PROGRESSING),
        ),
        (
            ProgressingCondition("NewReplicaSetAvailable", DONE),
            ALL,
            Pods(3, 3, 1, 1),
            (),
            ("True", "NewReplicaSetAvailable", DONE),
        ),
        # The rollout is stuck.
        (
            ProgressingCondition("ReplicaSetUpdated", PROGRESSING, NOW - 598),
            STUCK,
            STUCK,
            (ALL,),
            ("True", "ReplicaSetUpdated", PROGRESSING),
        ),
        (
            ProgressingCondition("ReplicaSetUpdated", PROGRESSING, NOW - 600),
            STUCK,
            STUCK,
            (ALL,),
            ("False", "ProgressDeadlineExceeded", TIMED_OUT),
        ),
        (
            ProgressingCondition(
                "NewReplicaSetCreated", 'Created new replica set "new"', NOW - 600
            ),
            YOUNG,
            YOUNG,
            (ALL,),
            ("False", "ProgressDeadlineExceeded", TIMED_OUT),
        ),
        (
            ProgressingCondition("DeploymentResumed", "Deployment is resumed", NOW - 600),
            STUCK,
            STUCK,
            (ALL,),
            ("False", "ProgressDeadlineExceeded", TIMED_OUT),
        ),
        # The Deployment is resumed.
        (
            ProgressingCondition("DeploymentPaused", "Deployment is paused", NOW - 9000),
            STUCK,
            STUCK,
            (ALL,),
            ("Unknown", "DeploymentResumed", "Deployment is resumed"),
        ),
        (
            ProgressingCondition("DeploymentPaused", "Deployment is paused"),
            None,
            YOUNG,
            (ALL,),
            ("True", "NewReplicaSetCreated", 'Created new replica set "new"'),
        ),
        # A Recreate rollout waits for the old pods to terminate.
        (
            ProgressingCondition("NewReplicaSetAvailable", OLD_SET_DONE),
            None,
            None,
            (ALL,),
            ("True", "ReplicaSetUpdated", 'Deployment "web" is progressing.'),
        ),
        (
            ProgressingCondition(
                "ReplicaSetUpdated", 'Deployment "web" is progressing.', NOW - 600
            ),
            None,
            None,
            (ALL,),
            ("False", "ProgressDeadlineExceeded", 'Deployment "web" has timed out progressing.'),
        ),
    ],
)
def test_progressing(
    old_condition: ProgressingCondition | None,
    new_before: Pods | None,
    new: Pods | None,
    olds: tuple[Pods, ...],
    expected: tuple[str, str, str],
) -> None:
    """Check the Progressing condition after the counts of the new ReplicaSet change.

    They go from `new_before` to `new`. `olds` holds the counts of the old ReplicaSets, and
    `expected` is the condition's (status, reason, message).
    """
    deployment = make_deployment(old_condition, new_before, olds)
    result = compute_progress(deployment, new, olds)
    condition = readiness.condition(result.status.conditions, "Progressing")
    assert (condition.status, condition.reason, condition.message) == expected
    is_unchanged = old_condition is not None and old_condition[:2] == expected[1:]
    assert condition.lastUpdateTime.seconds == (
        old_condition.at if old_condition is not None and is_unchanged else NOW
    )
    running = condition.reason not in ("NewReplicaSetAvailable", "ProgressDeadlineExceeded")
    assert result.requeue_at == (condition.lastUpdateTime.seconds + DEADLINE_S if running else None)
    deployment.status.CopyFrom(result.status)
    assert compute_progress(deployment, new, olds, NOW + 1).status == result.status, "not stable"


def test_replicaset_creation_failure_is_written_once() -> None:
    deployment = make_deployment(
        ProgressingCondition("NewReplicaSetAvailable", OLD_SET_DONE), None, (ALL,)
    )
    text = 'Failed to create new replica set "new": the object is too large'
    first = compute_progress(deployment, None, (ALL,), rejection=text).status
    condition = readiness.condition(first.conditions, "Progressing")
    assert (condition.status, condition.reason) == ("False", "ReplicaSetCreateError")
    assert condition.message == text
    deployment.status.CopyFrom(first)
    assert compute_progress(deployment, None, (ALL,), NOW + 9, text + ", still").status == first


def test_replica_failure_of_the_new_replicaset_takes_precedence() -> None:
    deployment = make_deployment(ProgressingCondition("ReplicaSetUpdated"), STUCK, (ALL,))
    old, new = entry("old0", ALL), entry("new", STUCK)
    for replica_set, reason in ((old, "FailedDelete"), (new, "FailedCreate")):
        replica_set.message.status.conditions.add(
            type="ReplicaFailure", status="True", reason=reason
        )
        status = progress.compute_status(deployment, new, [old], DESIRED, NOW).status
        assert readiness.condition(status.conditions, "ReplicaFailure").reason == reason
    deployment.status.CopyFrom(status)
    next_status = compute_progress(deployment, STUCK, (ALL,)).status
    assert readiness.condition(next_status.conditions, "ReplicaFailure") is None


@pytest.mark.parametrize(
    ("state", "is_reported"),
    [("rolling", False), ("waiting", False), ("paused", True), ("rolled back", True)],
)
def test_rejected_pods_of_an_old_template_count_only_while_it_is_wanted(
    state: str, is_reported: bool
) -> None:
    deployment, old = make_deployment(None, None, (STUCK,)), entry("old0", STUCK)
    old.message.status.conditions.add(type="ReplicaFailure", status="True", reason="FailedCreate")
    deployment.spec.paused = state == "paused"
    supervision = Supervision(
        stable=old, new_pods=0 if state == "rolled back" else None, is_waiting=state == "waiting"
    )
    status = progress.compute_status(deployment, None, [old], DESIRED, NOW, "", supervision).status
    assert readiness.is_true(status.conditions, "ReplicaFailure") == is_reported


def test_deadline_restarts_on_progress_but_not_on_a_spec_change() -> None:
    deployment = make_deployment(
        ProgressingCondition("ReplicaSetUpdated", PROGRESSING, NOW - 500), STUCK, (ALL,)
    )
    deployment.metadata.generation += 1  # For example, it was scaled.
    assert compute_progress(deployment, STUCK, (ALL,)).requeue_at == NOW - 500 + DEADLINE_S
    assert compute_progress(deployment, Pods(2, 2, 0, 0), (ALL,)).requeue_at == NOW + DEADLINE_S
    assert compute_progress(deployment, STUCK, (Pods(2, 2, 2, 2),)).requeue_at == NOW + DEADLINE_S


def test_timeout_applies_to_one_generation() -> None:
    deployment = make_deployment(
        ProgressingCondition("ProgressDeadlineExceeded", TIMED_OUT), STUCK, (ALL,)
    )
    unchanged = compute_progress(deployment, STUCK, (ALL,)).status
    assert (
        readiness.condition(unchanged.conditions, "Progressing").reason
        == "ProgressDeadlineExceeded"
    )
    deployment.metadata.generation += 1
    assert compute_progress(deployment, STUCK, (ALL,)).requeue_at == NOW + DEADLINE_S


@pytest.mark.parametrize("reason", ["ReplicaSetUpdated", "ProgressDeadlineExceeded"])
def test_a_pause_stops_the_deadline_and_keeps_a_timeout(reason: str) -> None:
    deployment = make_deployment(
        ProgressingCondition(reason, PROGRESSING, NOW - 9000), STUCK, (ALL,)
    )
    deployment.spec.paused = True
    result = compute_progress(deployment, STUCK, (ALL,))
    condition = readiness.condition(result.status.conditions, "Progressing")
    expected_reason = "DeploymentPaused" if reason == "ReplicaSetUpdated" else reason
    assert (condition.reason, result.requeue_at) == (expected_reason, None)


def test_no_progressing_condition_without_a_deadline() -> None:
    deployment = make_deployment(ProgressingCondition("ReplicaSetUpdated"), STUCK, (ALL,))
    deployment.spec.progressDeadlineSeconds = 2**31 - 1
    for rejection in ("", "no"):
        result = compute_progress(deployment, STUCK, (ALL,), rejection=rejection)
        assert [condition.type for condition in result.status.conditions] == ["Available"]


@pytest.mark.parametrize(
    ("new", "olds", "counts", "available"),
    [
        (ALL, (), (3, 3, 3, 3, 0, 0), "True"),
        (None, (), (0, 0, 0, 0, 0, 0), "False"),
        (Pods(1, 1, 0, 0), (ALL,), (4, 1, 3, 3, 1, 0), "True"),
        (Pods(3, 3, 3, 1), (Pods(0, 0, 0, 0, 2),), (3, 3, 3, 1, 2, 2), "False"),  # minReadySeconds
        (Pods(3, 5, 5, 5), (), (5, 5, 5, 5, 0, 0), "True"),  # Two surplus pods.
        (ALL, (Pods(0, 0, 0, 0, None),), (3, 3, 3, 3, 0, None), "True"),  # One count is unset.
    ],
)
def test_status_replica_counts(
    new: Pods | None, olds: tuple[Pods, ...], counts: tuple[int | None, ...], available: str
) -> None:
    status = compute_progress(make_deployment(None, None, ()), new, olds).status
    terminating = status.terminatingReplicas if status.HasField("terminatingReplicas") else None
    assert counts == (
        status.replicas,
        status.updatedReplicas,
        status.readyReplicas,
        status.availableReplicas,
        status.unavailableReplicas,
        terminating,
    )
    condition = readiness.condition(status.conditions, "Available")
    reason_and_message = {
        "True": ("MinimumReplicasAvailable", "Deployment has minimum availability."),
        "False": ("MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
    }
    assert (condition.status, (condition.reason, condition.message)) == (
        available,
        reason_and_message[available],
    )
