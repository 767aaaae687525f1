"""Tracks the pods that are nominated for a node and wait for their victims to terminate.

A nominated pod counts against its node, so that no other pod takes the room.

A shape is a set of scheduling requirements that equal pods share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from holdfast.control.scheduler.placement import PendingPod
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import PodKey

Key = TypeVar("Key")


class Nomination(NamedTuple):
    """A pod and the node for which it is nominated."""

    pod: PendingPod
    node: str


class Nominations:
    """All nominations, indexed by pod, victim, node and shape."""

    def __init__(self) -> None:
        self._by_pod: dict[PodKey, Nomination] = {}
        self._victims_by_pod: dict[PodKey, dict[PodKey, None]] = {}  # victims by nominated pod
        self._pods_by_victim: dict[PodKey, dict[PodKey, None]] = {}  # nominated pods by victim
        self._by_node: dict[str, dict[PodKey, None]] = {}
        self._by_shape: dict[PodShape, dict[PodKey, None]] = {}

    def __len__(self) -> int:
        return len(self._by_pod)

    def victim_count(self, pod: PodKey) -> int:
        """Return the number of victims that a nominated pod still waits for."""
        return len(self._victims_by_pod.get(pod, ()))

    def get(self, pod: PodKey) -> Nomination | None:
        """Return a pod's nomination, or None."""
        return self._by_pod.get(pod)

    @property
    def shapes(self) -> Collection[PodShape]:
        """Return the shapes of the nominated pods."""
        return self._by_shape

    def of_shape(self, shape: PodShape, most: int) -> list[Nomination]:
        """Return up to `most` nominations of a shape, oldest first."""
        first = zip(self._by_shape[shape], range(most), strict=False)
        return [self._by_pod[pod] for pod, _ in first]

    def on(self, node: str) -> list[Nomination]:
        """Return the nominations for a node."""
        return [self._by_pod[pod] for pod in self._by_node.get(node, ())]

    def add(self, nomination: Nomination, awaited: Iterable[PodKey]) -> None:
        """Add a nomination that waits for the pods in `awaited` to go away."""
        key, shape = nomination.pod.key, nomination.pod.shape
        self._by_pod[key] = nomination
        self._victims_by_pod[key] = dict.fromkeys(awaited)
        for victim in self._victims_by_pod[key]:
            self._pods_by_victim.setdefault(victim, {})[key] = None
        self._by_node.setdefault(nomination.node, {})[key] = None
        self._by_shape.setdefault(shape, {})[key] = None

    def remove(self, pod: PodKey) -> Nomination | None:
        """Remove a pod's nomination and return it, or return None if it had none."""
        nomination = self._by_pod.pop(pod, None)
        if nomination is None:
            return None
        for victim in self._victims_by_pod.pop(pod):
            multimaps.discard(self._pods_by_victim, victim, pod)
        multimaps.discard(self._by_node, nomination.node, pod)
        multimaps.discard(self._by_shape, nomination.pod.shape, pod)
        return nomination

    def waiting_for(self, pod: PodKey) -> list[Nomination]:
        """Return the nominations that wait for the victim `pod`."""
        return [self._by_pod[waiter] for waiter in self._pods_by_victim.get(pod, ())]

    def left(self, pod: PodKey) -> list[Nomination]:
        """Record that the victim `pod` is gone.

        Remove and return the nominations for which it was the last remaining victim.
        """
        ready = []
        for waiting in [*self._pods_by_victim.get(pod, ())]:
            awaited = self._victims_by_pod[waiting]
            del awaited[pod]
            multimaps.discard(self._pods_by_victim, pod, waiting)
            if not awaited:
                nomination = self.remove(waiting)
                assert nomination is not None
                ready.append(nomination)
        return ready
