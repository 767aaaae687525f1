"""Places a batch of pods: finds the best feasible node for each, or the reasons why there is none.

    placed = place(view, pods, rng)

Each placed pod counts against its node before the next one is placed, so the requests of a node's
pods never exceed its allocatable resources (promise I4 in docs/ARCHITECTURE.md).

A shape is a set of scheduling requirements, shared by all pods that have the same requirements. A
shape's ranking holds the score of every node for that shape. A pod's traits are its namespace and
labels, which affinity rules match. A slot is a node's index in the scheduler's per-node arrays.

A node of a large cluster gets its share of a ReplicaSet's pods together. If the ReplicaSet stops
growing halfway, it is uneven by up to eight pods a node, so this is not done in namespaces with a
quota.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice, takewhile
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.control.scheduler import volumebinding
from holdfast.control.scheduler.affinity_terms import NO_TRAITS, PodTraits
from holdfast.control.scheduler.ranking import NO_CONSTRAINTS, NodeRanking, RankingCache
from holdfast.control.scheduler.shapes import ShapeCache
from holdfast.control.scheduler.table import NodeTable, PodKey

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.scheduler.affinity_index import NamespaceLabels
    from holdfast.control.scheduler.columns import Slots
    from holdfast.control.scheduler.shapes import ClaimKey, PodShape
    from holdfast.control.scheduler.volumebinding import VolumeConstraintLookup


FAILED_MAX = 10
"""How many shapes may find no node in one batch. After that, further pods are left untried.

The limit exists because computing the reasons for one failure takes a millisecond.
"""

ALIKE_MIN = 8
"""The shortest run of equal pods that is placed in one operation.

For 100 pods, that is three times as fast as placing them one by one.
"""


class PendingPod(NamedTuple):
    """A pod that has no node yet."""

    key: PodKey
    uid: str
    shape: PodShape
    traits: PodTraits = NO_TRAITS


class PodBinding(NamedTuple):
    """A pod and the node chosen for it."""

    pod: PendingPod
    node: str
    unbound_claims: tuple[ClaimKey, ...] = ()
    """The pod's claims that must be bound before the pod can be."""


class FitFailure(NamedTuple):
    """Why a pod fits on no node."""

    nodes: int
    """The number of nodes in the cluster."""
    reasons: Counter[str]
    """The number of nodes that failed for each reason."""
    obstacle: str = ""
    """The volume problem that rules out every node, or "" if there is none."""
    advice: str = ""
    """A sentence that says what would make the pod fit, or ""."""

    @property
    def message(self) -> str:
        """Return Kubernetes' message, such as `0/5 nodes are available: 2 Insufficient cpu, …`."""
        if not self.nodes:
            return "no nodes available to schedule pods"
        if self.obstacle:
            return f"0/{self.nodes} nodes are available: {self.obstacle}."
        parts = sorted(f"{count} {reason}" for reason, count in self.reasons.items())
        text = f"0/{self.nodes} nodes are available: {', '.join(parts)}."
        return f"{text} {self.advice}" if self.advice else text


@dataclass(slots=True)
class Placement:
    """The result of placing a batch."""

    bindings: list[PodBinding] = field(default_factory=list)
    """The pods that can be bound at once."""
    awaiting_volumes: list[PodBinding] = field(default_factory=list)
    """The pods that have a node but must wait for their claims to be bound."""
    failures: list[tuple[PendingPod, FitFailure]] = field(default_factory=list)
    untried: list[PendingPod] = field(default_factory=list)
    """The pods that were not tried because `FAILED_MAX` shapes had already failed."""

    def add(self, binding: PodBinding) -> None:
        """Add a binding to `bindings`, or to `awaiting_volumes` if it has unbound claims."""
        (self.awaiting_volumes if binding.unbound_claims else self.bindings).append(binding)


RejectedNodes = Mapping[str, "Slots"]
"""The slots of the infeasible nodes, by reason."""


class FitAdvisor(Protocol):
    """Suggests what would make an unschedulable pod fit."""

    def of(
        self,
        table: NodeTable,
        ranking: NodeRanking,
        traits: PodTraits | None,
        rejections: RejectedNodes,
    ) -> str:
        """Return a one-sentence suggestion, or "".

        It is called for every recheck of unschedulable pods, so it may take only about 100 µs.
        """


class PlacementView:
    """The state that placement works on: the node table, and the shapes and rankings over it.

    `demands` returns a shape's volume constraints, and `namespace_labels` a namespace's labels.
    `advice` adds suggestions to failures. `packs` selects bin packing.
    """

    def __init__(
        self,
        demands: VolumeConstraintLookup = lambda _: NO_CONSTRAINTS,
        namespace_labels: NamespaceLabels = lambda _: {},
        advice: FitAdvisor | None = None,
        *,
        packs: bool = False,
    ) -> None:
        self._advice = advice
        self.table = NodeTable(namespace_labels, packs=packs)
        self.rankings = RankingCache(self.table, demands)
        self.shapes = ShapeCache()

    def failure(self, ranking: NodeRanking, traits: PodTraits | None) -> FitFailure:
        """Return why no node is feasible. `traits` is None unless inter-pod rules apply."""
        obstacle, rejections = ranking.volume_constraints.obstacle, ranking.rejections(traits)
        reasons = Counter({reason: len(slots) for reason, slots in rejections.items()})
        suggestion = ""
        if self._advice is not None and not obstacle:
            suggestion = self._advice.of(self.table, ranking, traits, rejections)
        return FitFailure(len(self.table), reasons, obstacle, suggestion)

    def with_traits(self, pod: PendingPod) -> PendingPod:
        """Return the pod, with a shape that includes its traits if inter-pod rules apply to it."""
        if not pod.shape.has_pod_affinity and not self.table.affinity_index.affects(pod.traits):
            return pod
        return pod._replace(shape=self.shapes.with_traits(pod.shape, pod.traits))


def create_view(
    objects: volumebinding.StorageView, advice: FitAdvisor | None = None, *, packs: bool = False
) -> PlacementView:
    """Return a view without nodes, which looks up volumes and namespaces in `objects`."""

    def demands(shape: PodShape) -> volumebinding.VolumeConstraints:
        return volumebinding.compute_constraints(objects, shape, claimed)

    def namespace_labels(namespace: str) -> Mapping[str, str]:
        entry = objects.get("namespaces", "", namespace)
        return dict(entry.message.metadata.labels) if entry else {}

    view = PlacementView(demands, namespace_labels, advice, packs=packs)
    claimed = view.table.claimed  # the closure must not refer to the view: that would be a cycle
    return view


def place(
    view: PlacementView,
    pods: Sequence[PendingPod],
    rng: np.random.Generator,
    backlog_of: Callable[[PendingPod], int] = lambda _: 0,
) -> Placement:
    """Place the pods in order.

    The view counts each placed pod against its node until `table.forget` is called. Once a pod has
    found no node, later pods of the same shape fail without another attempt, because placing pods
    never frees any resources.

    `backlog_of` returns how many pods like this one are known to need a node, now or later. In a
    large cluster, each node then gets its share of them together, and reports their statuses
    together. That costs the leader much less than one message for each pod.
    """
    placement = Placement()
    failed: dict[PodShape, FitFailure] = {}
    nodes = view.table.nodes
    waiting = [view.with_traits(pod) for pod in pods]
    one_by_one_shapes: set[PodShape] = set()  # shapes whose pods must be placed one by one
    next_index = 0
    for index, pod in enumerate(waiting):
        if index < next_index:
            continue
        last = index + ALIKE_MIN - 1
        if (
            last < len(waiting)
            and waiting[last].shape is pod.shape
            and pod.shape not in one_by_one_shapes
        ):
            batch = _place_alike(view, waiting, index, rng, backlog_of)
            if batch:
                placement.bindings += batch
                next_index = index + len(batch)
                continue
            one_by_one_shapes.add(pod.shape)
        failure = failed.get(pod.shape)
        if failure is None:
            if len(failed) == FAILED_MAX:
                placement.untried.append(pod)
                continue
            ranking = view.rankings.of(pod.shape, rng)
            slot = ranking.best(pod.shape.traits)
            node = nodes[slot] if slot >= 0 else None
            if node is not None:
                placement.add(assume_on(view, ranking, pod, node.metadata.name))
                continue
            failure = view.failure(ranking, pod.shape.traits)
            failed[pod.shape] = failure
        placement.failures.append((pod, failure))
    return placement


def _place_alike(
    view: PlacementView,
    pods: Sequence[PendingPod],
    first: int,
    rng: np.random.Generator,
    backlog_of: Callable[[PendingPod], int],
) -> list[PodBinding]:
    """Place the run of equal pods that starts at `first` at once.

    Return an empty list if placing them one by one would give another result.
    """
    shape, table = pods[first].shape, view.table
    if shape.traits is not None or shape.needs_volumes or shape.ports or table.packs:
        return []
    alike = list(takewhile(lambda pod: pod.shape is shape, islice(pods, first, None)))
    ranking, backlog = view.rankings.of(shape, rng), backlog_of(alike[0])
    slots: list[int] = ranking.shares(len(alike), backlog).tolist() if backlog > len(alike) else []
    slots = slots or ranking.several(len(alike)).tolist()
    if not slots or any(table.node_of(pod.key) for pod in alike):
        return []
    table.assume_each([(pod.key, pod.traits) for pod in alike], slots, shape)
    nodes = [node.metadata.name for slot in slots if (node := table.nodes[slot]) is not None]
    return [PodBinding(pod, node) for pod, node in zip(alike, nodes, strict=True)]


def place_on(
    view: PlacementView, pod: PendingPod, node: str, rng: np.random.Generator
) -> PodBinding | None:
    """Place a pod on the given node, or return None if it does not fit there."""
    slot = view.table.slots.get(node)
    ranking = view.rankings.of(pod.shape, rng)
    if slot is None or not ranking.fits(slot, pod.shape.traits):
        return None
    return assume_on(view, ranking, pod, node)


def assume_on(view: PlacementView, ranking: NodeRanking, pod: PendingPod, node: str) -> PodBinding:
    """Count the pod against the node, and return its binding."""
    view.table.assume(pod.key, node, pod.shape, pod.traits)
    return PodBinding(pod, node, ranking.volume_constraints.unbound_claims)
