"""Decides which pods of a DaemonSet to create and delete next.

Every eligible node gets its pod first, and then outdated pods are replaced. This follows
`podsShouldBeOnNode` and `rollingUpdate` in Kubernetes' controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import intorstring, readiness
from holdfast.control.controllers.daemonset.nodes import DaemonFit, target_node
from holdfast.control.controllers.history import LABEL
from holdfast.control.controllers.pod_tally import ready_since

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core


class DaemonSetLimits(NamedTuple):
    """The limits of a rolling update, as numbers of nodes."""

    unavailable: int
    """How many nodes may lack an available pod."""
    surge: int
    """How many nodes may have both an old and a new pod."""


@dataclass(slots=True)
class DaemonSetSteps:
    """The pod creations and deletions of one reconcile."""

    create: list[str] = field(default_factory=list)
    """The names of the nodes that get a new pod."""
    delete: list[core.Pod] = field(default_factory=list)
    ended: list[core.Pod] = field(default_factory=list)
    """Pods that have finished, and must be deleted so that they can be replaced."""

    def __bool__(self) -> bool:
        return bool(self.create or self.delete or self.ended)


class DaemonSetSnapshot(NamedTuple):
    """A DaemonSet with its nodes and pods at one moment."""

    daemon_set: apps.DaemonSet
    digest: str
    """The hash of the current revision."""
    fits: Mapping[str, DaemonFit]
    """The eligibility of each node, by name.

    RUNS means that the node should run the pod, STAYS that it keeps an existing pod but gets no new
    one, and NOT that it must not run the pod.
    """
    pods: Mapping[str, Sequence[core.Pod]]
    """The pods that are not being deleted, by their target node."""
    terminating: Collection[str]
    """The nodes that have a terminating pod."""
    now: float
    stable: str = ""
    """The hash of the old revision during a canary step, a rollback or a wait, or ""."""
    canary_nodes: Collection[str] = ()
    """If `stable` is set, the nodes that get the current revision. The others get `stable`."""
    is_waiting: bool = False
    """Whether the set waits for its dependencies, so that no pod may be replaced."""
    outdated: frozenset[str] = frozenset()
    """The names of the pods that must be replaced whatever their revision is."""

    def digest_for(self, node: str) -> str:
        """Return the hash of the revision that a node should run."""
        return self.stable if self.stable and node not in self.canary_nodes else self.digest

    def is_available(self, pod: core.Pod) -> bool:
        """Return whether the pod has been ready for `minReadySeconds`."""
        ready_at = ready_since(pod)
        return ready_at >= 0 and ready_at + self.daemon_set.spec.minReadySeconds <= self.now

    def new_and_old(self, node: str) -> tuple[core.Pod | None, core.Pod | None]:
        """Return a node's up-to-date pod and its outdated pod, taking the oldest of each."""
        node_pods = self.pods.get(node, ())
        if len(node_pods) == 1:
            return (node_pods[0], None) if self.is_new(node_pods[0]) else (None, node_pods[0])
        node_pods = sorted(node_pods, key=_keep_preference)
        new = next((pod for pod in node_pods if self.is_new(pod)), None)
        return new, next((pod for pod in node_pods if not self.is_new(pod)), None)

    def is_new(self, pod: core.Pod) -> bool:
        """Return whether the pod belongs to the revision that its node should run."""
        digest = self.digest_for(target_node(pod)) if self.stable else self.digest
        return pod.metadata.labels.get(LABEL) == digest and pod.metadata.name not in self.outdated

    def is_updated(self, pod: core.Pod) -> bool:
        """Return whether the pod belongs to the current revision."""
        return (
            pod.metadata.labels.get(LABEL) == self.digest and pod.metadata.name not in self.outdated
        )


def choose_canary_nodes(snapshot: DaemonSetSnapshot, count: int) -> frozenset[str]:
    """Return `count` eligible nodes: those that run the current revision, and then by name."""
    eligible = [node for node, fit in snapshot.fits.items() if fit is DaemonFit.RUNS]
    eligible.sort(
        key=lambda node: (not any(map(snapshot.is_updated, snapshot.pods.get(node, ()))), node)
    )
    return frozenset(eligible[:count])


def resolve_limits(daemon_set: apps.DaemonSet, number: int) -> DaemonSetLimits:
    """Resolve the update strategy's limits. `number` is the count of eligible nodes."""
    rolling = daemon_set.spec.updateStrategy.rollingUpdate
    if daemon_set.spec.updateStrategy.type != "RollingUpdate":
        return DaemonSetLimits(0, 0)
    return DaemonSetLimits(
        intorstring.resolve(rolling.maxUnavailable, number, round_up=True),
        intorstring.resolve(rolling.maxSurge, number, round_up=True),
    )


def next_steps(snapshot: DaemonSetSnapshot) -> DaemonSetSteps:
    """Return the next steps.

    A rolling update proceeds only if there is no missing pod to create and no surplus or finished
    pod to delete.
    """
    eligible_count = sum(fit is DaemonFit.RUNS for fit in snapshot.fits.values())
    limits = resolve_limits(snapshot.daemon_set, eligible_count)
    steps = _manage(snapshot, limits.surge > 0)
    if steps or snapshot.daemon_set.spec.updateStrategy.type != "RollingUpdate":
        return steps
    if snapshot.is_waiting:
        return steps
    return (
        _surge_update(snapshot, limits.surge, eligible_count)
        if limits.surge
        else _rolling_update(snapshot, limits)
    )


def _manage(snapshot: DaemonSetSnapshot, surges: bool) -> DaemonSetSteps:
    """Return the steps that put one pod on each eligible node and none on the others.

    `surges` is whether a node may have an old and a new pod at once (`maxSurge` is above 0).
    """
    steps = DaemonSetSteps()
    for node, fit in snapshot.fits.items():
        pods = snapshot.pods.get(node, ())
        if fit is DaemonFit.NOT:
            steps.delete += pods
            continue
        if len(pods) == 1 and pods[0].status.phase not in readiness.FINISHED:
            continue
        finished = [pod for pod in pods if pod.status.phase in readiness.FINISHED]
        steps.ended += finished
        unfinished = [pod for pod in pods if pod.status.phase not in readiness.FINISHED]
        active = sorted(unfinished, key=_keep_preference)
        if not pods and fit is DaemonFit.RUNS:
            if surges or node not in snapshot.terminating:
                steps.create.append(node)
        elif not surges:
            steps.delete += active[1:]
        elif len(active) > 1:
            new, old = snapshot.new_and_old(node)
            steps.delete += [pod for pod in active if pod is not new and pod is not old]
            if new and old and (ready_since(old) < 0 or snapshot.is_available(new)):
                steps.delete.append(old)
    for node, pods in snapshot.pods.items():
        if (
            node not in snapshot.fits
        ):  # the node is gone, and nothing else deletes its unscheduled pods
            steps.delete += [pod for pod in pods if not pod.spec.nodeName]
    return steps


def _rolling_update(snapshot: DaemonSetSnapshot, allowed: DaemonSetLimits) -> DaemonSetSteps:
    """Delete outdated pods within `maxUnavailable`. A later reconcile replaces them."""
    broken: list[core.Pod] = []
    healthy: list[core.Pod] = []
    unavailable = 0
    for node, fit in snapshot.fits.items():
        if fit is DaemonFit.NOT or (fit is DaemonFit.STAYS and not snapshot.pods.get(node)):
            continue
        new, old = snapshot.new_and_old(node)
        if old is None:
            unavailable += new is None or not snapshot.is_available(new)
        elif snapshot.is_available(old):
            healthy.append(old)
        else:
            broken.append(old)
            unavailable += 1
    return DaemonSetSteps(delete=[*broken, *healthy[: max(0, allowed.unavailable - unavailable)]])


def _surge_update(
    snapshot: DaemonSetSnapshot, max_surge: int, eligible_count: int
) -> DaemonSetSteps:
    """Create new pods next to outdated ones, which are deleted once the new pod is available.

    `eligible_count` is the count of eligible nodes.
    """
    steps = DaemonSetSteps()
    candidates: list[str] = []
    old_on_ineligible_nodes: list[core.Pod] = []
    surging = available = 0
    for node, fit in snapshot.fits.items():
        new, old = snapshot.new_and_old(node)
        available += any(pod is not None and snapshot.is_available(pod) for pod in (old, new))
        if old is None:
            continue
        if new is not None:
            surging += 1  # `_manage` deletes the old pod when it is due
        elif fit is not DaemonFit.RUNS:
            old_on_ineligible_nodes.append(old)
        elif snapshot.is_available(old):
            candidates.append(node)
        else:
            steps.create.append(node)
    steps.create += candidates[: max(0, max_surge - surging)]
    steps.delete += old_on_ineligible_nodes[: max(0, available - eligible_count)]
    return steps


def _keep_preference(pod: core.Pod) -> tuple[bool, int, str]:
    """Return a sort key that puts scheduled pods first, and then older ones."""
    meta = pod.metadata
    return (not pod.spec.nodeName, meta.creationTimestamp.seconds, meta.name)
