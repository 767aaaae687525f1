"""Decides which members of a StatefulSet to create and delete next.

This follows `updateStatefulSet` in Kubernetes' controller, with one difference: an outdated member
that is not available is replaced at once if its template may be the cause. Kubernetes waits for it,
possibly forever.

A member is the pod with one ordinal. In this module, a parameter called `number` is that ordinal.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import intorstring, readiness
from holdfast.control.controllers.history import LABEL
from holdfast.control.controllers.pod_tally import ready_since

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core


@dataclass(slots=True)
class StatefulSetSteps:
    """The pod creations and deletions of one reconcile."""

    create: list[int] = field(default_factory=list)
    """The ordinals that get a new pod."""
    delete: list[core.Pod] = field(default_factory=list)


class StatefulSetSnapshot(NamedTuple):
    """A StatefulSet with its pods at one moment."""

    stateful_set: apps.StatefulSet
    revision: str
    """The name of the update revision."""
    pods: Mapping[int, core.Pod]
    """The pods by ordinal."""
    now: float
    stable: str = ""
    """The last good revision during a canary step or after a rollback, and otherwise ""."""
    new_pods: int = 0
    """If `stable` is set, how many members get the update revision. The others get `stable`."""
    is_waiting: bool = False
    """Whether the set waits for its dependencies, so that no member may be replaced."""
    outdated: frozenset[str] = frozenset()
    """The names of the pods that must be replaced whatever their revision is."""

    @property
    def current(self) -> str:
        """Return the revision of the members below `first_new`."""
        return self.stable or str(self.stateful_set.status.currentRevision)

    @property
    def ordinals(self) -> range:
        """Return the ordinals that the set should have."""
        start = self.stateful_set.spec.ordinals.start
        return range(start, start + self.stateful_set.spec.replicas)

    @property
    def condemned(self) -> list[core.Pod]:
        """Return the pods outside the desired ordinals, highest first."""
        return [self.pods[n] for n in sorted(self.pods, reverse=True) if n not in self.ordinals]

    @property
    def first_new(self) -> int:
        """Return the lowest ordinal that gets the newest template."""
        if self.stable:
            return self.ordinals.stop - self.new_pods
        return self.ordinals.start + self.stateful_set.spec.updateStrategy.rollingUpdate.partition

    def is_old(self, number: int) -> bool:
        """Return whether a rolling update must replace the member."""
        if self.stateful_set.spec.updateStrategy.type != "RollingUpdate":
            return False
        if self.pods[number].metadata.name in self.outdated:
            return True
        revision = self.pods[number].metadata.labels.get(LABEL)
        if number < self.first_new:
            return bool(self.stable) and revision != self.stable
        return revision != self.revision and not self.is_waiting

    def is_available(self, number: int) -> bool:
        """Return whether the member is running and has been ready for `minReadySeconds`."""
        pod = self.pods.get(number)
        if pod is None or is_terminating(pod) or pod.status.phase in readiness.FINISHED:
            return False
        ready_at = ready_since(pod)
        return ready_at >= 0 and ready_at + self.stateful_set.spec.minReadySeconds <= self.now

    def is_proven(self, number: int) -> bool:
        """Return whether the member runs the pre-update template and that template works.

        A template is known to work if any pod that has it is available.
        """
        current = self.current
        on_current = [
            n
            for n, pod in self.pods.items()
            if pod.metadata.labels.get(LABEL) == current and pod.metadata.name not in self.outdated
        ]
        return number in on_current and any(map(self.is_available, on_current))


def is_terminating(pod: core.Pod) -> bool:
    """Return whether the pod is being deleted."""
    return bool(pod.metadata.HasField("deletionTimestamp"))


def next_steps(snapshot: StatefulSetSnapshot) -> StatefulSetSteps:
    """Return the next steps: create missing members, delete surplus ones, then replace old ones.

    Unless the pod management policy is Parallel, each member waits until those before it are
    available.
    """
    ordered = snapshot.stateful_set.spec.podManagementPolicy != "Parallel"
    steps = StatefulSetSteps()
    for number in snapshot.ordinals:
        pod = snapshot.pods.get(number)
        if pod is None:
            steps.create.append(number)
        elif not is_terminating(pod) and (
            pod.status.phase in readiness.FINISHED or _is_stuck(snapshot, number, ordered=ordered)
        ):
            steps.delete.append(pod)
        if ordered and not snapshot.is_available(number):
            return steps
    condemned = snapshot.condemned
    if ordered and condemned and _must_stay(snapshot):
        return steps
    steps.delete += [
        pod for pod in (condemned[:1] if ordered else condemned) if not is_terminating(pod)
    ]
    if steps.create or steps.delete or (ordered and condemned):
        return steps
    return StatefulSetSteps(delete=_pods_to_update(snapshot, snapshot.ordinals))


def _is_stuck(snapshot: StatefulSetSnapshot, number: int, *, ordered: bool) -> bool:
    """Return whether an outdated, unavailable member should be replaced out of order."""
    if not snapshot.is_old(number) or snapshot.is_available(number):
        return False
    return not (ordered and snapshot.is_proven(number))


def _must_stay(snapshot: StatefulSetSnapshot) -> bool:
    """Return whether deleting the highest condemned member must wait.

    It must wait if both it and another condemned member are unavailable.
    A finished pod is not waited for, because nothing would restart it.
    """
    highest, *others = (
        n for n in sorted(snapshot.pods, reverse=True) if n not in snapshot.ordinals
    )
    alive = [n for n in others if not readiness.pod_finished(snapshot.pods[n])]
    return not snapshot.is_available(highest) and not all(map(snapshot.is_available, alive))


def _pods_to_update(snapshot: StatefulSetSnapshot, ordinals: Sequence[int]) -> list[core.Pod]:
    """Return the outdated members that may be deleted now, highest ordinal first."""
    rolling = snapshot.stateful_set.spec.updateStrategy.rollingUpdate
    max_unavailable = 1
    if rolling.HasField("maxUnavailable"):
        max_unavailable = max(
            1, intorstring.resolve(rolling.maxUnavailable, len(ordinals), round_up=True)
        )
    unavailable = sum(not snapshot.is_available(number) for number in ordinals)
    old = [
        snapshot.pods[n] for n in reversed(ordinals) if n in snapshot.pods and snapshot.is_old(n)
    ]
    return [pod for pod in old if not is_terminating(pod)][: max(0, max_unavailable - unavailable)]
