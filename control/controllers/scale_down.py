"""Chooses which pods to delete when a ReplicaSet has too many.

Two kinds of pods are deleted only after they have been replaced, and `split_off_replaced` separates
them from the rest: those on an unreachable node, and those with the label `LEAVING`, which a user
or `rebalance` sets to move a pod to another node.

The order is Kubernetes' (ReplicaSet documentation, "Scaling down"): unassigned, pending, not ready;
then lower `controller.kubernetes.io/pod-deletion-cost`, more replicas on the same node, ready for
less time, more restarts, younger. The first three criteria come from `PodTally`, which groups an
owner's pods by state, ready time and labels. The rest are evaluated for at most `RANKED_MAX`
candidates, most recently ready first, so that scaling down a ReplicaSet with 50,000 pods takes
little time. `docker_replicas` may decide among pods of the same state and cost.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.labels import DELETION_COST, LEAVING
from holdfast.control.controllers import docker_replicas
from holdfast.control.controllers.pod_tally import ReplicaGroup, ReplicaState, ready_since

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

Groups = Mapping[ReplicaGroup, Mapping[str, None]]
"""The names of an owner's pods, grouped by state, ready time and labels."""

RANKED_MAX = 2000
"""How many candidates are ranked, unless more pods than this must be deleted."""


def split_off_replaced(groups: Groups) -> tuple[Groups, list[str]]:
    """Split off the active pods that await a replacement.

    Return the remaining groups, and the names of those pods in the order in which to delete them.
    """
    awaiting_replacement = [
        group
        for group in groups
        if group.active and (group.replacing or (LEAVING, "true") in group.labels)
    ]
    awaiting_replacement.sort(key=lambda group: (not group.replacing, group.state))
    if not awaiting_replacement:
        return groups, []
    staying = {group: names for group, names in groups.items() if group not in awaiting_replacement}
    return staying, [name for group in awaiting_replacement for name in groups[group]]


def choose_victims(
    groups: Groups,
    count: int,
    pod_of: Callable[[str], core.Pod | None],
) -> list[str]:
    """Return the names of `count` active pods, in the order in which to delete them."""
    chosen: list[str] = []
    for state in ReplicaState:
        if state > ReplicaState.READY or len(chosen) >= count:
            break
        candidates = _candidates(groups, state, count - len(chosen))
        still_needed = count - len(chosen)
        if len(candidates) > still_needed:
            candidates = _rank(candidates, pod_of)[:still_needed]
        chosen += candidates
    return chosen


def _candidates(groups: Groups, state: ReplicaState, count: int) -> list[str]:
    """Return enough pods in one state to choose from, most recently ready and youngest first."""
    names: list[str] = []
    groups_in_state = [group for group in groups if group.state is state]
    for group in sorted(groups_in_state, key=lambda group: -group.ready_since):
        names += reversed(tuple(groups[group]))
        if len(names) >= max(RANKED_MAX, count):
            break
    return names[: max(RANKED_MAX, count)]


def _rank(names: list[str], pod_of: Callable[[str], core.Pod | None]) -> list[str]:
    pods = {name: pod for name in names if (pod := pod_of(name)) is not None}
    if (juniors := docker_replicas.deletion_order(pods)) is not None:
        return sorted(juniors, key=lambda name: _cost(pods[name]))
    pods_per_node = Counter(pod.spec.nodeName for pod in pods.values())

    def rank(name: str) -> tuple[int, int, int, int, int, str]:
        pod = pods[name]
        restarts = max((status.restartCount for status in pod.status.containerStatuses), default=0)
        created = pod.metadata.creationTimestamp.seconds
        colocated = pods_per_node[pod.spec.nodeName]
        return (_cost(pod), -colocated, -ready_since(pod), -restarts, -created, name)

    return sorted(pods, key=rank)


def _cost(pod: core.Pod) -> int:
    try:
        return int(pod.metadata.annotations.get(DELETION_COST, "0"))
    except ValueError:
        return 0
