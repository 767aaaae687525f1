"""What the Deployment, StatefulSet and DaemonSet controllers ask before they roll out a revision.

`effective_workload` gives the template to roll out, which may differ from the stored one: Holdfast
never changes a workload's spec, so GitOps tools see no drift. A `WorkloadSupervisor` then says how
far the rollout may go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeVar

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, configuration, rollouts
from holdfast.control.controllers import history
from holdfast.control.controllers.reconcile import ClusterView, Decision, EventHandler, ReconcileKey

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.request_metrics import FinishedRequests


WorkloadT = TypeVar("WorkloadT", apps.Deployment, apps.StatefulSet, apps.DaemonSet)


def effective_workload(stored: WorkloadT) -> WorkloadT | None:
    """Return the workload with the template to roll out, or None if that is not known yet.

    Never write the result back, except for its status.
    """
    template = configuration.resolved_template(stored)
    if template is None:
        return None
    if template is stored.spec.template:
        return stored
    effective = copy_of(stored)
    effective.spec.template.CopyFrom(template)
    return effective


SeriesKey = tuple[str, str, str]
"""The namespace, controller and revision in the labels of a revision's requests."""


class RevisionedWorkload(NamedTuple):
    """A stored Deployment, StatefulSet or DaemonSet with its revisions."""

    entry: CacheEntry
    new: CacheEntry | None
    """The revision that the workload asks for, or None if it does not exist yet."""
    olds: Sequence[CacheEntry]
    replicas: int

    @property
    def kind(self) -> str:
        """Return the workload's kind."""
        return str(self.entry.message.DESCRIPTOR.name)

    @property
    def in_place(self) -> bool:
        """Return whether the workload owns its pods, and replaces each in its place."""
        return self.kind != "Deployment"

    @property
    def revisions(self) -> Sequence[CacheEntry]:
        """Return all revisions."""
        return [*self.olds, self.new] if self.new else self.olds

    def pod_owner(self, revision: CacheEntry) -> str:
        """Return the uid of the owner of a revision's pods."""
        return str((self.entry if self.in_place else revision).message.metadata.uid)

    def pods(self, view: ClusterView) -> dict[str, list[core.Pod]]:
        """Return the pods of each revision, by its name."""
        if not self.in_place:
            return {
                revision.key.name: [
                    pod.message for pod in view.by_index("pods", "owner", self.pod_owner(revision))
                ]
                for revision in self.revisions
            }
        by_label: dict[str | None, list[core.Pod]] = {}
        for pod in view.by_index("pods", "owner", self.entry.message.metadata.uid):
            label = pod.message.metadata.labels.get(history.LABEL)
            by_label.setdefault(label, []).append(pod.message)
        return {
            revision.key.name: by_label.get(self._pod_label(revision), [])
            for revision in self.revisions
        }

    def series(self, revision: CacheEntry) -> SeriesKey:
        """Return the key of a revision's requests."""
        _, namespace, name = self.entry.key
        if self.in_place:
            return namespace, f"{self.kind}/{name}", self._pod_label(revision)
        return namespace, f"ReplicaSet/{revision.key.name}", ""

    def pod_labels(self) -> Mapping[str, str]:
        """Return the labels of the new pods."""
        template: core.PodTemplateSpec = self.entry.message.spec.template
        return template.metadata.labels

    def _pod_label(self, revision: CacheEntry) -> str:
        return revision.key.name if self.kind == "StatefulSet" else history.hash_of(revision)


CANARY_STARTING = "CanaryStarting"
"""The reason of a canary step whose pods are not ready yet."""


class RolloutCondition(NamedTuple):
    """The one condition, `ROLLED_BACK` or `ANALYSIS`, that a supervised workload has."""

    type: str
    status: str
    reason: str
    message: str


def set_rollout_condition(
    status: apps.DeploymentStatus | apps.StatefulSetStatus | apps.DaemonSetStatus,
    condition: RolloutCondition | None,
    now: float,
) -> None:
    """Put the condition into a workload's status, in place of the previous one."""
    ours = {rollouts.ROLLED_BACK, rollouts.ANALYSIS}
    conditions.remove_conditions(status.conditions, ours - {condition.type} if condition else ours)
    if condition is not None:
        conditions.set_condition(status.conditions, *condition[:2], now, *condition[2:])


class Supervision(NamedTuple):
    """What a workload controller must observe. The defaults describe an ordinary rollout."""

    decision: Decision | None = None
    """If set, the controller must return it and do nothing else."""
    stable: CacheEntry | None = None
    """The last good revision, which must not be pruned."""
    new_pods: int | None = None
    """How many pods get the new revision, while the others must have the stable one.

    It is 0 while only the stable one may run, and None if all pods are to be replaced.
    """
    condition: RolloutCondition | None = None
    requeue_at: float | None = None
    is_waiting: bool = False
    """Whether the workload waits for its dependencies, so that its old pods must stay."""
    outdated: frozenset[str] = frozenset()
    """The names of pods that have the right revision, but must be replaced because a source has
    been pinned or unpinned since they were created."""

    def earliest(self, requeue_at: float | None) -> float | None:
        """Return the earlier of the controller's own deadline and the supervisor's."""
        if requeue_at is None or self.requeue_at is None:
            return self.requeue_at if requeue_at is None else requeue_at
        return min(requeue_at, self.requeue_at)


UNSUPERVISED = Supervision()


class WorkloadSupervisor(Protocol):
    """Decides how far the rollouts of one controller's workloads may go."""

    def supervise(self, view: ClusterView, workload: RevisionedWorkload, now: float) -> Supervision:
        """Return what the controller must observe. It calls this before it touches any pod."""

    def forget(self, key: ReconcileKey) -> object:
        """Drop what is remembered about a deleted workload."""

    def observe_requests(self, finished: FinishedRequests) -> Iterable[ReconcileKey]:
        """Count requests, and return the workloads to reconcile because of them."""

    def with_pod_changes(self, handler: EventHandler) -> EventHandler:
        """Extend the controller's pod event handler to the changes that the supervisor needs."""

    def release_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the workloads that wait for the decision of an application's release."""
