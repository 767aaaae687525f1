"""The scheduling queue: pods that are ready to be tried, unschedulable or backing off.

A pod is in exactly one of these states. It backs off after its binding is rejected. Ready pods are
tried by priority. Within a priority they are tried in arrival order, or largest first if bin
packing is enabled.

A shape is a set of scheduling requirements that equal pods share. Unschedulable pods are grouped by
shape, so after a cluster change one check per shape shows whether any of them fits. A pod's traits
are its namespace and labels. A shape includes them only if inter-pod rules, such as pod affinity,
apply to its pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.control.scheduler.placement import PendingPod
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import PodKey

BACKOFF_BASE_S = 0.05
BACKOFF_MAX_S = 10.0
RELEASED_MAX = 500
"""The most pods of one shape that are requeued at once. The rest follow if those fit."""


@dataclass(slots=True)
class UnschedulablePods:
    """The unschedulable pods of one shape."""

    pods: dict[PodKey, PendingPod] = field(default_factory=dict)
    text: str = ""
    """The failure message that was written to them."""
    reported_at: float = 0.0
    """When that message last changed, in Unix seconds."""


Rank = tuple[int, int]
"""A pod's priority and size class."""
Sizes = Callable[["PodShape"], int]
"""Returns the size class of a shape's pods. Among equal priorities, larger ones are tried first."""


class _Ready:
    """The pods that can be tried now, by rank."""

    def __init__(self, size: Sizes) -> None:
        self._size = size
        self._ranks: dict[Rank, dict[PodKey, PendingPod]] = {}

    def __contains__(self, key: PodKey) -> bool:
        # there is nearly always one rank, and a plain loop is fastest
        for pods in self._ranks.values():  # noqa: SIM110
            if key in pods:
                return True
        return False

    def __len__(self) -> int:
        return sum(map(len, self._ranks.values()))

    @property
    def first_priority(self) -> int | None:
        """Return the highest priority of any pod, or None if there is none."""
        return max((priority for (priority, _), pods in self._ranks.items() if pods), default=None)

    def put(self, pod: PendingPod) -> None:
        """Add a pod at the end of its rank. A pod that is already there keeps its position."""
        pods = self._ranks.setdefault((pod.shape.priority, self._size(pod.shape)), {})
        if pod.key not in pods:
            self.remove(pod.key)
        pods[pod.key] = pod

    def remove(self, key: PodKey) -> None:
        """Remove a pod if it is present."""
        for pods in self._ranks.values():
            pods.pop(key, None)

    def take(self, count: int) -> list[PendingPod]:
        """Remove and return up to `count` pods, highest rank first."""
        batch: list[PendingPod] = []
        for rank_key in sorted(self._ranks, reverse=True):
            pods = self._ranks[rank_key]
            batch += [pods.pop(key) for key in _first(pods, count - len(batch))]
            if not pods:
                del self._ranks[rank_key]
            if len(batch) == count:
                break
        return batch


class SchedulingQueue:
    """The pending pods that are scheduled individually, rather than as part of a PodGroup.

    `size` returns a shape's size class. Among pods of equal priority, larger ones are tried first.
    """

    def __init__(self, size: Sizes = lambda _: 0) -> None:
        self._ready = _Ready(size)
        self._unschedulable: dict[PodShape, UnschedulablePods] = {}
        self._shape_of: dict[PodKey, PodShape] = {}  # the shape of each unschedulable pod
        self._backoff: dict[PodKey, tuple[PendingPod, float]] = {}
        # The backoff deadlines, as a heap. An entry that no longer matches `_backoff` is skipped.
        self._heap: list[tuple[float, PodKey]] = []
        self._rejections: dict[PodKey, int] = {}
        self._shapes_with_traits = 0  # among the unschedulable shapes

    def __len__(self) -> int:
        return len(self._ready) + len(self._shape_of) + len(self._backoff)

    @property
    def first_priority(self) -> int | None:
        """Return the priority of the pods that are tried next, or None if none is ready."""
        return self._ready.first_priority

    @property
    def ready(self) -> int:
        """Return the number of pods that can be tried now."""
        return len(self._ready)

    @property
    def backing_off(self) -> int:
        """Return the number of pods whose binding was rejected, and that wait to be tried again."""
        return len(self._backoff)

    @property
    def parked(self) -> int:
        """Return the number of unschedulable pods."""
        return len(self._shape_of)

    @property
    def unschedulable(self) -> dict[PodShape, UnschedulablePods]:
        """Return the unschedulable pods by shape."""
        return self._unschedulable

    @property
    def waits_for_peers(self) -> bool:
        """Return whether an unschedulable pod might fit once other pods have been placed."""
        return self._shapes_with_traits > 0

    def offer(self, pod: PendingPod) -> None:
        """Add a pod. A known pod keeps its state unless its requirements have changed."""
        key = pod.key
        if key in self._ready:
            self._ready.put(pod)
        elif key in self._backoff and self._backoff[key][0].uid == pod.uid:
            self._backoff[key] = (pod, self._backoff[key][1])
        elif (parked_shape := self._shape_of.get(key)) is not None and _has_shape(
            pod, parked_shape
        ):
            self._unschedulable[parked_shape].pods[key] = pod._replace(shape=parked_shape)
        else:
            if key in self._backoff or key in self._shape_of or key in self._rejections:
                self.withdraw(key)
            self._ready.put(pod)

    def withdraw(self, key: PodKey) -> None:
        """Remove a pod from the queue, whatever its state."""
        self._ready.remove(key)
        self._backoff.pop(key, None)
        self._rejections.pop(key, None)
        self._remove_unschedulable(key)

    def take(self, count: int, now: float) -> list[PendingPod]:
        """Remove and return up to `count` pods to try, including those whose backoff has ended."""
        while self._heap and self._heap[0][0] <= now:
            when, key = heapq.heappop(self._heap)
            entry = self._backoff.get(key)
            if entry is not None and entry[1] == when:
                del self._backoff[key]
                self._ready.put(entry[0])
        return self._ready.take(count)

    def mark_unschedulable(self, pod: PendingPod, text: str, now: float) -> bool:
        """Record a pod as unschedulable with the failure message `text`.

        Return whether that message is new for the pod's shape.
        """
        if pod.shape not in self._unschedulable:
            self._shapes_with_traits += pod.shape.traits is not None
        group = self._unschedulable.setdefault(pod.shape, UnschedulablePods())
        group.pods[pod.key] = pod
        self._shape_of[pod.key] = pod.shape
        changed = group.text != text
        group.text = text
        if changed:
            group.reported_at = now
        return changed

    def release(self, shape: PodShape) -> int:
        """Make unschedulable pods of a shape ready again, and return how many."""
        keys = _first(self._unschedulable[shape].pods, RELEASED_MAX)
        for key in keys:
            self._ready.put(self._unschedulable[shape].pods[key])
            self._remove_unschedulable(key)
        return len(keys)

    def back_off(self, pod: PendingPod, now: float) -> None:
        """Requeue a pod with exponential backoff after a rejected write."""
        rejections = self._rejections.get(pod.key, 0)
        self._rejections[pod.key] = rejections + 1
        when = now + backoff_s(rejections, BACKOFF_BASE_S, BACKOFF_MAX_S)
        self._backoff[pod.key] = (pod, when)
        heapq.heappush(self._heap, (when, pod.key))

    def deadline(self) -> float | None:
        """Return when the next backoff ends, or None if no pod is backing off."""
        while self._heap:
            when, key = self._heap[0]
            entry = self._backoff.get(key)
            if entry is not None and entry[1] == when:
                return when
            heapq.heappop(self._heap)
        return None

    def _remove_unschedulable(self, key: PodKey) -> None:
        shape = self._shape_of.pop(key, None)
        if shape is None:
            return
        group = self._unschedulable[shape]
        del group.pods[key]
        if not group.pods:
            del self._unschedulable[shape]
            self._shapes_with_traits -= shape.traits is not None


def _first(pods: dict[PodKey, PendingPod], count: int) -> list[PodKey]:
    return [key for key, _ in zip(pods, range(count), strict=False)]


def is_like(pod: PendingPod, other: PendingPod) -> bool:
    """Return whether two pending pods have the same uid and the same requirements."""
    return pod.uid == other.uid and _has_shape(pod, other.shape)


def _has_shape(pod: PendingPod, shape: PodShape) -> bool:
    """Return whether a pod belongs to a shape.

    If the shape has traits, the pod's must be equal, and its own shape must be `shape.plain`: the
    same shape without traits.
    """
    return pod.shape is (shape.plain or shape) and shape.traits in (None, pod.traits)
