"""The arithmetic that decides how many replicas each ReplicaSet of a Deployment gets next.

`scale` distributes a change of the Deployment's own size proportionally, `rolling_update_step`
performs a rolling update, and `recreate_step` removes all old pods before it starts new ones.
`rolling_update_step` guarantees that there are never more than `replicas + surge` pods, and never
removes a pod if that would leave fewer than `replicas - unavailable` available.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple


class ReplicaSetSize(NamedTuple):
    """The replica counts of one ReplicaSet, with what else is needed to resize it."""

    name: str
    replicas: int
    """The desired replicas."""
    available: int
    created: int
    """The creation time, which is used only for ordering."""
    sized_for: int = 0
    """The Deployment's `replicas + surge` when this was last sized, or 0 if unknown."""


@dataclass(frozen=True, slots=True)
class DesiredScale:
    """A Deployment's replicas, with `maxSurge` and `maxUnavailable` as numbers of pods."""

    replicas: int
    surge: int
    unavailable: int

    @property
    def pods_max(self) -> int:
        """Return the most pods that may exist during a change."""
        return self.replicas + self.surge if self.replicas else 0

    @property
    def available_min(self) -> int:
        """Return the fewest pods that must stay available during a change."""
        return self.replicas - self.unavailable


Sizes = dict[str, int]
"""The new replica count by ReplicaSet name. It contains only those that change."""


def resolve_bounds(replicas: int, surge: int, unavailable: int) -> DesiredScale:
    """Return the desired scale for `maxSurge` and `maxUnavailable` given in pods.

    If both are 0 a rollout could never advance, so one pod may then be unavailable. `unavailable`
    is capped at `replicas`.
    """
    if surge == 0 and unavailable == 0:
        unavailable = 1
    return DesiredScale(replicas, surge, min(unavailable, replicas))


def rolling_update_step(
    desired: DesiredScale, new: ReplicaSetSize, old_sets: Sequence[ReplicaSetSize]
) -> Sizes:
    """Return one step of a rolling update.

    The step scales the new ReplicaSet up if it can, and otherwise scales the old ones down.
    """
    grown = new_replica_set_size(desired, new, old_sets)
    if grown != new.replicas:
        return {new.name: grown}
    return _scale_down_old(desired, new, old_sets)


def new_replica_set_size(
    desired: DesiredScale, new: ReplicaSetSize, old_sets: Sequence[ReplicaSetSize]
) -> int:
    """Return the size that the new ReplicaSet may have now."""
    if new.replicas >= desired.replicas:
        return desired.replicas
    headroom = desired.pods_max - new.replicas - sum(old.replicas for old in old_sets)
    return new.replicas + max(0, min(headroom, desired.replicas - new.replicas))


def canary_step(
    desired: DesiredScale,
    new: ReplicaSetSize,
    new_pods: int,
    stable: ReplicaSetSize,
    others: Sequence[ReplicaSetSize],
) -> Sizes:
    """Return the sizes for a canary step, whose pods come on top of a full stable ReplicaSet.

    The `others` keep available pods only for as long as the stable ReplicaSet lacks them.
    """
    wanted = {new.name: new_pods, stable.name: desired.replicas}
    lacking = max(0, desired.replicas - stable.available)
    for other in others:
        wanted[other.name] = min(other.available, lacking)
        lacking -= wanted[other.name]
    return {
        replica_set.name: wanted[replica_set.name]
        for replica_set in (new, stable, *others)
        if wanted[replica_set.name] != replica_set.replicas
    }


def recreate_step(
    desired: DesiredScale,
    new: ReplicaSetSize | None,
    old_sets: Sequence[ReplicaSetSize],
    old_pods_left: bool,
) -> Sizes:
    """Return one step of a Recreate rollout.

    The old ReplicaSets are scaled to zero. Once their pods are gone, the new one is scaled up.
    """
    scaled_down = {old.name: 0 for old in old_sets if old.replicas}
    if scaled_down or old_pods_left or new is None or new.replicas == desired.replicas:
        return scaled_down
    return {new.name: desired.replicas}


def scale(
    desired: DesiredScale,
    new: ReplicaSetSize | None,
    old_sets: Sequence[ReplicaSetSize],
    *,
    rolling: bool,
) -> Sizes:
    """Return the sizes after the Deployment's replicas or surge have changed."""
    all_sets = [*old_sets, *([new] if new else [])]
    active = [replica_set for replica_set in all_sets if replica_set.replicas]
    if len(active) <= 1:
        target = active[0] if active else new or max(all_sets, key=_creation_order, default=None)
        return (
            {}
            if target is None or target.replicas == desired.replicas
            else {target.name: desired.replicas}
        )
    if new and new.replicas == desired.replicas == new.available:
        return {old.name: 0 for old in old_sets if old.replicas}
    return _in_proportion(desired, active) if rolling else {}


def _creation_order(replica_set: ReplicaSetSize) -> tuple[int, str]:
    return (replica_set.created, replica_set.name)


def _scale_down_old(
    desired: DesiredScale, new: ReplicaSetSize, old_sets: Sequence[ReplicaSetSize]
) -> Sizes:
    """Scale the old ReplicaSets down: unavailable pods first, then spare available ones."""
    total = new.replicas + sum(old.replicas for old in old_sets)
    spare = total - desired.available_min - max(0, new.replicas - new.available)
    if spare <= 0:
        return {}
    sizes: Sizes = {}
    remaining = []
    for old in sorted(old_sets, key=_creation_order):
        unhealthy = min(spare, max(0, old.replicas - old.available))
        spare -= unhealthy
        if unhealthy:
            sizes[old.name] = old.replicas - unhealthy
        remaining.append(old._replace(replicas=old.replicas - unhealthy))
    surplus = new.available + sum(old.available for old in old_sets) - desired.available_min
    for old in remaining:
        step = max(0, min(surplus, old.replicas))
        surplus -= step
        if step:
            sizes[old.name] = old.replicas - step
    return sizes


def _in_proportion(desired: DesiredScale, active: Sequence[ReplicaSetSize]) -> Sizes:
    """Distribute a change over the active ReplicaSets in proportion to their sizes.

    The rounding remainder goes to the largest that can take it. Among equals, that is the newest
    when scaling up and the oldest when scaling down.
    """
    total = sum(replica_set.replicas for replica_set in active)
    remaining = desired.pods_max - total
    age_sign = -1 if remaining > 0 else 1
    ordered = sorted(
        active, key=lambda replica_set: (-replica_set.replicas, age_sign * replica_set.created)
    )
    after: Sizes = {}
    for replica_set in ordered:
        part = _share(desired, replica_set, total, remaining)
        after[replica_set.name] = replica_set.replicas + part
        remaining -= part
    for replica_set in ordered:
        remainder = max(remaining, -after[replica_set.name])
        after[replica_set.name] += remainder
        remaining -= remainder
    return {
        replica_set.name: after[replica_set.name]
        for replica_set in active
        if after[replica_set.name] != replica_set.replicas
    }


def _share(desired: DesiredScale, replica_set: ReplicaSetSize, total: int, remaining: int) -> int:
    """Return one ReplicaSet's rounded share of a change in size, positive or negative.

    `total` is the size of all active ReplicaSets. The share is limited to `remaining`, the part of
    the change that is not distributed yet.
    """
    if not desired.replicas:
        return -replica_set.replicas
    old_pods_max = replica_set.sized_for or total
    part = (2 * replica_set.replicas * desired.pods_max + old_pods_max) // (
        2 * old_pods_max
    ) - replica_set.replicas
    return min(max(part, 0), remaining) if remaining > 0 else max(min(part, 0), remaining)
