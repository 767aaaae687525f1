"""Job tracking: counts each finished pod exactly once.

The Job's status is updated in the same commit that removes the pods' tracking finalizers. No pod is
therefore lost or counted twice, even if pods are deleted or a component crashes.

The tally (`PodTally`) counts each owner's pods incrementally, in groups of pods with the same
state, ready time and labels.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.batch.v1 import batch_pb2 as batch
from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness
from holdfast.control.controllers.job import indexes, pods, policies
from holdfast.control.controllers.job.indexes import CompletionIndexes
from holdfast.control.controllers.job.policies import PodFailureEffect
from holdfast.control.controllers.pod_tally import ReplicaState

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.scale_down import Groups

COUNTED_MAX = 99
"""The most pods counted in one atomic commit, which also contains their Job."""
SUCCESS, FAILURE = "SuccessCriteriaMet", "FailureTarget"
"""The condition types that record a Job's outcome before all of its pods have stopped."""


class JobSnapshot:
    """A Job and its pods at one moment.

    A Job with thousands of pods is reconciled many times a second, so the counts come from the
    tally's `groups`. `list_pods` is a function that lists all of the Job's pods, and only
    properties that need individual pods call it. `uncounted` holds the pods that may have finished
    and have not been counted.
    """

    def __init__(
        self,
        job: batch.Job,
        groups: Groups,
        uncounted: Iterable[CacheEntry],
        list_pods: Callable[[], Sequence[CacheEntry]],
        now: float,
    ) -> None:
        self.job, self.now = job, now
        self.indexed = job.spec.completionMode == "Indexed"
        self._counts_by_state = Counter[ReplicaState]()
        for group, names in groups.items():
            self._counts_by_state[group.state] += len(names)
        self._list_pods = list_pods
        is_decided = self.decided is not None
        finished = (entry for entry in uncounted if is_decided or _has_ended(job, entry.message))
        # With `backoffLimitPerIndex`, all finished pods are needed to count each index's attempts.
        self.ended = list(finished if self.by_index else islice(finished, COUNTED_MAX))
        """The finished pods that are waiting to be counted."""

    @property
    def running(self) -> int:
        """Return the number of active pods, which includes pending and unscheduled ones."""
        # The states up to READY are those of pods that are neither terminating nor finished.
        return sum(
            number for state, number in self._counts_by_state.items() if state <= ReplicaState.READY
        )

    @property
    def ready(self) -> int:
        """Return the number of ready pods."""
        return self._counts_by_state[ReplicaState.READY]

    @property
    def terminating_count(self) -> int:
        """Return the number of pods that are being deleted and have not finished."""
        return self._counts_by_state[ReplicaState.TERMINATING]

    @cached_property
    def active(self) -> list[core.Pod]:
        """Return the pods that have not finished and are not being deleted."""
        return [entry.message for entry in self._list_pods() if readiness.pod_active(entry.message)]

    @property
    def terminating(self) -> list[core.Pod]:
        """Return the pods that are being deleted and have not finished."""
        all_pods = [entry.message for entry in self._list_pods()]
        return [
            pod
            for pod in all_pods
            if pod.metadata.HasField("deletionTimestamp") and not readiness.pod_finished(pod)
        ]

    @property
    def decided(self) -> batch.JobCondition | None:
        """Return the condition that holds the Job's outcome, or None if it is undecided."""
        for kind in (SUCCESS, FAILURE):
            condition = readiness.condition(self.job.status.conditions, kind)
            if condition is not None and condition.status == "True":
                return condition  # type: ignore[no-any-return]
        return None

    @cached_property
    def succeeded(self) -> CompletionIndexes:
        """Return the indexes that have succeeded."""
        return indexes.parse(self.job.status.completedIndexes, self.job.spec.completions)

    @cached_property
    def failed(self) -> CompletionIndexes:
        """Return the indexes that have failed permanently."""
        return indexes.parse(self.job.status.failedIndexes, self.job.spec.completions)

    @property
    def by_index(self) -> bool:
        """Return whether the Job has a backoff limit per index."""
        return self.job.spec.HasField("backoffLimitPerIndex")

    def is_valid(self, index: int) -> bool:
        """Return whether the index is within the Job's completions."""
        return 0 <= index < self.job.spec.completions

    def needs(self, index: int) -> bool:
        """Return whether the index is valid and has not succeeded."""
        return self.is_valid(index) and index not in self.succeeded

    @cached_property
    def awaiting_retry(self) -> dict[int, core.Pod]:
        """Return the last failed pod of each index that is waiting for a retry.

        Such a pod stays uncounted until its replacement has taken over its failure count.
        """
        if not self.by_index or self.decided is not None:
            return {}
        active = {pods.index_of(pod) for pod in self.active}
        last_failed: dict[int, core.Pod] = {}
        for entry in self.ended:
            pod = entry.message
            index = pods.index_of(pod)
            if pod.status.phase == "Succeeded" or not self.is_valid(index) or index in active:
                continue
            if index in self.succeeded or index in self.failed or self.ends_index(pod):
                continue
            last = last_failed.get(index)
            if last is None or _attempt_order(last) <= _attempt_order(pod):
                last_failed[index] = pod
        return last_failed

    def failure_effect(self, pod: core.Pod) -> PodFailureEffect:
        """Return the effect of a pod's failure under the Job's pod failure policy."""
        if not self.job.spec.HasField("podFailurePolicy"):
            return PodFailureEffect()
        return policies.match_failure_policy(self.job.spec.podFailurePolicy, pod)

    def ends_index(self, pod: core.Pod) -> bool:
        """Return whether a pod's failure makes its index fail permanently."""
        effect = self.failure_effect(pod)
        limit = self.job.spec.backoffLimitPerIndex
        # The annotation `pods.FAILURES` counts the earlier failures of the pod's index.
        return effect.ends_index or (effect.counts and pods.number(pod, pods.FAILURES) >= limit)


class CountedPods(NamedTuple):
    """A batch of finished pods, and the Job status that includes them."""

    status: batch.JobStatus
    pods: list[CacheEntry]


def count(snapshot: JobSnapshot) -> CountedPods:
    """Count the next batch of finished pods. The batch is empty if all have been counted."""
    status = copy_of(snapshot.job.status)
    counted: list[CacheEntry] = []
    succeeded: set[int] = set()
    failed: set[int] = set()
    retry_uids = {pod.metadata.uid for pod in snapshot.awaiting_retry.values()}
    for entry in snapshot.ended:
        pod = entry.message
        if pod.metadata.uid in retry_uids:
            continue
        if len(counted) == COUNTED_MAX:
            break
        counted.append(entry)
        index = pods.index_of(pod)
        if snapshot.indexed and not snapshot.is_valid(index):
            continue
        if pod.status.phase == "Succeeded":
            succeeded.add(index)
            status.succeeded += 1
            continue
        effect = snapshot.failure_effect(pod)
        status.failed += effect.counts
        # `ends_job` is the message with which the whole Job fails, or "" if the Job continues.
        if effect.ends_job and snapshot.decided is None:
            set_outcome(status, FAILURE, "PodFailurePolicy", effect.ends_job, snapshot.now)
        if snapshot.by_index and snapshot.ends_index(pod):
            failed.add(index)
    if snapshot.indexed:
        all_succeeded = snapshot.succeeded.union(indexes.from_numbers(succeeded))
        status.completedIndexes, status.succeeded = str(all_succeeded), all_succeeded.total
        if snapshot.by_index:
            status.failedIndexes = str(
                snapshot.failed.union(indexes.from_numbers(failed - succeeded))
            )
    return CountedPods(status, counted)


def set_outcome(status: batch.JobStatus, kind: str, reason: str, message: str, now: float) -> None:
    """Set the outcome condition of type `kind`, unless the status already has an outcome."""
    if all(condition.type not in (SUCCESS, FAILURE) for condition in status.conditions):
        readiness.set_condition(status.conditions, kind, "True", now, reason, message)


def _has_ended(job: batch.Job, pod: core.Pod) -> bool:
    return readiness.pod_finished(pod) or pods.has_failed(job, pod)


def _attempt_order(pod: core.Pod) -> tuple[int, int]:
    """Return a sort key that puts the latest attempt at an index last."""
    return (pods.tries(pod), pods.ended_at(pod))
