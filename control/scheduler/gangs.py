"""Gang scheduling: tracks the pods of PodGroups that must be scheduled together or not at all.

A gang waits until its minimum number of pods exists. Then `gang_placement` places all of its
pending pods together, and undoes that if too few fit. Once the minimum is scheduled, further pods
of the gang are scheduled individually.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.control.scheduler.placement import PendingPod
    from holdfast.control.scheduler.table import PodKey

GRACE_S = 1.0
"""An incomplete gang is reported only after this delay, since more pods may be on their way."""

GroupKey = tuple[str, str]
"""The namespace and name of a PodGroup."""


@dataclass(slots=True)
class Gang:
    """The pods of one PodGroup."""

    min_count: int | None = None
    """How many pods must be scheduled together, or None if the PodGroup does not exist."""
    scheduled: dict[PodKey, None] = field(default_factory=dict)
    """The pods that have a node."""
    waiting: dict[PodKey, PendingPod] = field(default_factory=dict)
    """The pods that have no node yet."""
    reported: dict[PodKey, str] = field(default_factory=dict)
    """The last message written to each waiting pod."""
    report_at: float = 0.0
    """When to tell the waiting pods that their gang is incomplete, in Unix seconds."""

    @property
    def is_scheduled(self) -> bool:
        """Return whether the minimum is scheduled, so that further pods may go individually."""
        return self.min_count is not None and len(self.scheduled) >= self.min_count

    @property
    def complete(self) -> bool:
        """Return whether at least the minimum number of pods exists."""
        return (
            self.min_count is not None and len(self.scheduled) + len(self.waiting) >= self.min_count
        )


class Gangs:
    """All PodGroups that exist or that a pod refers to."""

    def __init__(self) -> None:
        self._gangs: dict[GroupKey, Gang] = {}
        self._group_of: dict[PodKey, GroupKey] = {}
        self._unreported: dict[GroupKey, None] = {}
        self._ready: dict[GroupKey, None] = {}  # complete, and not marked as unschedulable
        self._unschedulable: dict[GroupKey, None] = {}

    def __len__(self) -> int:
        """Return the number of waiting pods. Any thread may call this."""
        return sum(len(gang.waiting) for gang in list(self._gangs.values()))

    def get(self, group: GroupKey) -> Gang | None:
        """Return a group's gang, or None if it is unknown."""
        return self._gangs.get(group)

    def declare(self, group: GroupKey, min_count: int | None, now: float) -> list[PendingPod]:
        """Record a PodGroup's minimum number of pods. Pass None if the PodGroup was deleted.

        Return the pods that may now be scheduled individually.
        """
        gang = self._gangs.get(group)
        if gang is None:
            if min_count is None:
                return []
            gang = self._gangs[group] = Gang()
        gang.min_count = min_count
        self._report_later(group, gang, now)
        return self._update_gang(group, gang)

    def offer(self, group: GroupKey, pod: PendingPod, now: float) -> list[PendingPod]:
        """Add a pending pod to its group.

        Return the pods that may now be scheduled individually.
        """
        gang = self._gangs.setdefault(group, Gang())
        self._group_of[pod.key] = group
        gang.scheduled.pop(pod.key, None)
        if gang.waiting.get(pod.key) != pod:
            gang.waiting[pod.key] = pod
            self._report_later(group, gang, now)
        return self._update_gang(group, gang)

    def mark_scheduled(self, group: GroupKey, pod: PodKey) -> list[PendingPod]:
        """Record that a pod has a node. Return the pods that may now be scheduled individually."""
        gang = self._gangs.setdefault(group, Gang())
        self._group_of[pod] = group
        gang.waiting.pop(pod, None)
        gang.scheduled[pod] = None
        return self._update_gang(group, gang)

    def withdraw(self, pod: PodKey) -> GroupKey | None:
        """Remove a pod that is gone or no longer schedulable. Return its group, if it had one."""
        group = self._group_of.pop(pod, None)
        if group is None:
            return None
        gang = self._gangs[group]
        for pods in (gang.waiting, gang.scheduled, gang.reported):
            pods.pop(pod, None)
        if not gang.complete or not gang.waiting:
            self._ready.pop(group, None)
        if gang.min_count is None and not gang.waiting and not gang.scheduled:
            del self._gangs[group]
            self._unreported.pop(group, None)
        return group

    def next(self, above: int | None) -> GroupKey | None:
        """Return a complete gang that is ready to be placed, or None if there is none.

        Its highest pod priority must be at least `above`, so an equal priority qualifies. If
        `above` is None, any priority will do.
        """
        for group in self._ready:
            pods = self._gangs[group].waiting.values()
            if above is None or max(pod.shape.priority for pod in pods) >= above:
                return group
        return None

    def mark_unschedulable(self, group: GroupKey) -> None:
        """Park a gang that did not fit until `reconsider` is called or the gang changes."""
        self._ready.pop(group, None)
        self._unschedulable[group] = None

    def reconsider(self) -> None:
        """Make the unschedulable gangs eligible again, because the cluster has changed."""
        parked, self._unschedulable = self._unschedulable, {}
        for group in parked:
            if group in self._gangs:
                self._update_ready(group)

    @property
    def has_unschedulable(self) -> bool:
        """Return whether any gang is marked as unschedulable."""
        return bool(self._unschedulable)

    def update_message(self, group: GroupKey, pod: PodKey, text: str) -> bool:
        """Record the message for a waiting pod, and return whether it differs from the last."""
        reported = self._gangs[group].reported
        if reported.get(pod) == text:
            return False
        reported[pod] = text
        return True

    def incomplete(self, now: float) -> list[tuple[GroupKey, Gang]]:
        """Return the incomplete gangs whose grace period has ended, each only once."""
        due = [group for group in self._unreported if self._gangs[group].report_at <= now]
        for group in due:
            del self._unreported[group]
        gangs = [(group, self._gangs[group]) for group in due]
        return [(group, gang) for group, gang in gangs if gang.waiting and not gang.complete]

    def deadline(self) -> float | None:
        """Return when `incomplete` next needs to be called, or None."""
        return min((self._gangs[group].report_at for group in self._unreported), default=None)

    def _report_later(self, group: GroupKey, gang: Gang, now: float) -> None:
        gang.report_at = now + GRACE_S
        self._unreported[group] = None

    def _update_ready(self, group: GroupKey) -> None:
        gang = self._gangs[group]
        if gang.complete and gang.waiting and not gang.is_scheduled:
            self._ready[group] = None
        else:
            self._ready.pop(group, None)

    def _update_gang(self, group: GroupKey, gang: Gang) -> list[PendingPod]:
        """Update a changed gang.

        If its minimum is scheduled, remove and return its waiting pods.
        """
        self._unschedulable.pop(group, None)
        self._update_ready(group)
        if not gang.is_scheduled:
            return []
        released = list(gang.waiting.values())
        for pod in released:
            del gang.waiting[pod.key]
            gang.reported.pop(pod.key, None)
        return released
