"""The scores of all nodes for one pod shape, updated incrementally.

A ranking is one vector of scores, with -inf (`NEVER`) for infeasible nodes. A new shape costs one
pass over all nodes. After that a placement changes one entry, and choosing a node is one argmax. A
tiny random term, drawn once per shape, keeps ties from always going to the first node.

A shape is a set of scheduling requirements that equal pods share. A pod's traits are the namespace
and labels that affinity rules match. A slot is a node's index in the scheduler's per-node arrays.
A node class is a group of nodes with the same cordon state and taints.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence, Set
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from holdfast.api.objects import affinity
from holdfast.control.scheduler import filters, scores
from holdfast.control.scheduler.affinity_terms import AffinityTerms
from holdfast.control.scheduler.columns import NO_NODE, Slots
from holdfast.control.scheduler.interpod import NEVER, evaluate, spread_domains
from holdfast.control.scheduler.volumebinding import (
    NodeConstraint,
    VolumeConstraintLookup,
    VolumeConstraints,
)

if TYPE_CHECKING:
    import numpy.typing as npt

    from holdfast.control.scheduler.affinity_terms import PodTraits, SpreadConstraint
    from holdfast.control.scheduler.interpod import InterPodResult, SpreadDomains
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

NO_CONSTRAINTS = VolumeConstraints()
ONE_BY_ONE_MAX = 16
"""Up to this many changed nodes are rescored one by one, and more in one vector operation."""
SHARING_NODES_MIN = 100
"""With fewer feasible nodes, the batches of a backlog already give each node several pods."""
SHARE_MAX = 8
"""The most pods of a backlog that one node gets together."""
TIE_BREAK = 1e-3
"""The upper bound of the random term that is added to each node's score."""


class NodeRanking:
    """The ranking of a table's nodes for one shape.

    `rng` draws the tie-breakers, and `demand` holds the constraints of the shape's volumes.
    Those assume that `rivals`, the users of its ReadWriteOncePod claims, are preempted.
    """

    def __init__(
        self,
        shape: PodShape,
        table: NodeTable,
        rng: np.random.Generator,
        demand: VolumeConstraints = NO_CONSTRAINTS,
        rivals: Set[PodKey] = frozenset(),
    ) -> None:
        self.shape = shape
        self.volume_constraints = demand
        self.rivals = rivals
        self._table = table
        self._rng = rng
        self._reasons: dict[str, int] = {"": 0}  # the code of each failure reason
        self._build()

    def best(self, traits: PodTraits | None = None) -> int:
        """Return the slot of the best node, or -1 if none is feasible.

        Pass the pod's `traits` if inter-pod rules apply to it.
        """
        self._catch_up()
        score = self._score
        if traits is not None:
            score = self._evaluate_affinity(traits).rate(score)
        slot = int(score.argmax())
        return slot if score[slot] > NEVER else -1

    def several(self, count: int) -> Slots:
        """Return the `count` different nodes that repeated calls of `best` would choose.

        Return an empty array if there are too few feasible nodes, or if `best` would choose one of
        them a second time before the others.
        """
        self._catch_up()
        no_slots = np.empty(0, np.intp)
        if count > len(self._score):
            return no_slots
        top = np.argpartition(self._score, -count)[-count:]
        lowest = self._score[top].min()
        if lowest == NEVER:
            return no_slots
        return top if self._scores_after(top, 1).max() <= lowest else no_slots

    def shares(self, count: int, backlog: int) -> Slots:
        """Return a node for each of `count` pods that are the first of `backlog` equal ones.

        Each node appears once for every pod that repeated calls of `best` would give it by the end
        of the backlog, up to SHARE_MAX times, and the best nodes come first. The pods thus end up
        where they would one by one, but a node gets its pods together. Return an empty array if
        this finds too few places.
        """
        self._catch_up()
        slots = np.flatnonzero(self._score > NEVER)
        if len(slots) < max(count, SHARING_NODES_MIN):
            return np.empty(0, np.intp)
        # Row n has each node's score for its (n + 1)th pod. `best` takes them in descending order.
        rows = np.minimum.accumulate([self._scores_after(slots, n) for n in range(SHARE_MAX + 1)])
        rank = min(backlog, rows.size)
        lowest = np.partition(rows.ravel(), -rank)[-rank]
        shares = ((rows >= lowest) & (rows > rows[SHARE_MAX].max())).sum(axis=0)
        best = np.argpartition(rows[0], -count)[-count:]
        best = best[np.argsort(-rows[0, best])]
        chosen = np.repeat(slots[best], shares[best])[:count]
        return chosen if len(chosen) == count else np.empty(0, np.intp)

    def _scores_after(self, slots: Slots, pods: int) -> scores.Floats:
        """Return the scores that feasible nodes would have after receiving `pods` more pods."""
        table, spread = self._table, self._spread_scores[slots]
        score = scores.resource_scores(self.shape, table, slots, pods + 1)
        score += self._base[slots]
        score += spread * scores.SPREAD_WEIGHT / (pods * spread + scores.SPREAD_WEIGHT)
        for resource, amount in self.shape.requests.items():
            score[table.free[table.rows[resource], slots] // (pods + 1) < amount] = NEVER
        return score

    def fits(self, slot: int, traits: PodTraits | None = None) -> bool:
        """Return whether one node is feasible. `traits` is as for `best`."""
        self._catch_up()
        if self._score[slot] == NEVER:
            return False
        return traits is None or not self._evaluate_affinity(traits).reason_codes[slot]

    def preemption_candidates(self, traits: PodTraits | None = None) -> npt.NDArray[np.bool_]:
        """Return a mask of the nodes that removing pods could make feasible."""
        self._catch_up()
        feasible: npt.NDArray[np.bool_] = self._reason_codes == 0
        if traits is not None:
            feasible &= self._evaluate_affinity(traits).preemption_candidates()
        return feasible

    def rejections(self, traits: PodTraits | None = None) -> dict[str, Slots]:
        """Return the infeasible nodes by reason. This costs a pass over all nodes.

        A node that lacks several resources appears under each of them.
        """
        self._catch_up()
        node_slots = np.flatnonzero(self._table.node_class != NO_NODE)
        node_codes = self._reason_codes[node_slots]
        nodes_per_code = np.bincount(node_codes, minlength=len(self._reasons))
        by_reason = {
            reason: node_slots[node_codes == code]
            for reason, code in self._reasons.items()
            if reason and nodes_per_code[code]
        }
        passing_slots = node_slots[node_codes == 0]
        if self.shape.ports:
            free = np.array(
                [filters.has_ports(self.shape, self._table, int(slot)) for slot in passing_slots],
                bool,
            )
            if not free.all():
                by_reason[filters.PORTS] = passing_slots[~free]
            passing_slots = passing_slots[free]
        for resource, amount in self.shape.requests.items():
            row = self._table.rows.get(resource)
            too_small = (
                passing_slots
                if row is None
                else passing_slots[self._table.free[row, passing_slots] < amount]
            )
            if len(too_small):
                by_reason[filters.insufficient_reason(resource)] = too_small
        if traits is not None:
            by_reason |= self._evaluate_affinity(traits).rejections(self._score > NEVER)
        return by_reason

    def _evaluate_affinity(self, traits: PodTraits) -> InterPodResult:
        index = self._table.affinity_index
        terms = (
            index.terms(self.shape, traits.namespace)
            if self.shape.has_pod_affinity
            else AffinityTerms()
        )
        return evaluate(index, terms, traits, self._domains_for)

    def _domains_for(self, spreads: tuple[SpreadConstraint, ...]) -> Sequence[SpreadDomains]:
        domains = self._spread_domains.get(spreads)
        if domains is None:
            domains = spread_domains(self._table.labels, spreads, self._counted_nodes_mask)
            self._spread_domains[spreads] = domains
        return domains

    def _counted_nodes_mask(self, spread: SpreadConstraint) -> npt.NDArray[np.bool_]:
        """Return a mask of the nodes that a spread constraint's inclusion policies count."""
        key = (spread.honors_affinity and self.shape.selects_nodes, spread.honors_taints)
        mask = self._counted_masks.get(key)
        if mask is None:
            table = self._table
            mask = table.node_class != NO_NODE
            if key[1]:
                tolerated = [
                    not filters.taint_reason(self.shape, example)
                    for example in table.node_classes.examples
                ]
                mask = np.array([False, *tolerated])[table.node_class]
            if key[0]:
                mask = mask & self._node_affinity_mask()
            self._counted_masks[key] = mask
        return mask

    def _node_affinity_mask(self) -> npt.NDArray[np.bool_]:
        """Return a mask of the nodes that match the node selector and required node affinity."""
        table, spec = self._table, self.shape.spec
        live = np.flatnonzero(table.node_class != NO_NODE)
        required = spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
        keys = filters.label_keys(required.nodeSelectorTerms)
        if keys is not None:
            keys = [*spec.nodeSelector, *keys]
        first, group = table.labels.groups(keys, live)
        mask = np.zeros(table.capacity, np.bool_)
        mask[live] = np.array([self._allows(int(live[i])) > 0 for i in first], np.bool_)[group]
        return mask

    def _build(self) -> None:
        """Evaluate all nodes from scratch.

        The filters and scores are computed once per node class. Those that depend on node labels
        are computed once per combination of the labels' values.
        """
        table, shape = self._table, self.shape
        self._position = table.position
        self._counted_masks: dict[tuple[bool, bool], npt.NDArray[np.bool_]] = {}
        self._spread_domains: dict[tuple[SpreadConstraint, ...], Sequence[SpreadDomains]] = {}
        size = table.capacity
        reasons = [self._code("no such node")]
        taint_scores = [0.0]
        for node in table.node_classes.examples:
            reasons.append(self._code(filters.class_reason(shape, node)))
            taint_scores.append(scores.taint_score(shape, node))
        self._reason_codes = np.array(reasons, np.int32)[table.node_class]
        self._jitter = self._rng.random(size) * TIE_BREAK
        # The part of each score that does not depend on the node's pods.
        self._base = np.array(taint_scores)[table.node_class] + self._jitter
        self._base += scores.SESSION_WEIGHT * table.has_session
        # Spread the pods of one owner over the nodes, unless the scheduler does bin packing.
        self._spreads_owner = bool(shape.owner) and not table.packs
        self._spread_scores = np.full(size, scores.spread_score(0) if self._spreads_owner else 0.0)
        owner_pods = table.owner_counts(shape.owner) if self._spreads_owner else {}
        owner_slots = np.fromiter(owner_pods, np.intp, len(owner_pods))
        counts = np.fromiter(owner_pods.values(), np.float64, len(owner_pods))
        self._spread_scores[owner_slots] = scores.SPREAD_WEIGHT / (1 + counts)
        self._image_scores = scores.image_locality(shape, table)
        for slot, score in self._image_scores.items():
            self._base[slot] += score
        if shape.selects_nodes:
            self._apply_node_affinity()
        if shape.needs_volumes:
            self._apply_volume_constraints()
        self._score = np.full(size, NEVER)
        self._rescore(np.flatnonzero(self._reason_codes == 0))

    def _apply_node_affinity(self) -> None:
        """Apply the node selector and node affinity to the nodes that are still feasible."""
        table, spec = self._table, self.shape.spec
        node_affinity = spec.affinity.nodeAffinity
        names = filters.named_nodes(spec)
        if names is not None:
            remaining = self._reason_codes == 0
            self._reason_codes[remaining] = self._code(filters.AFFINITY)
            for slot in [table.slots[name] for name in names if name in table.slots]:
                self._evaluate_node(slot)
            return
        for key, value in spec.nodeSelector.items():
            self._reject(~table.labels.equal(key, value))
        if node_affinity.HasField("requiredDuringSchedulingIgnoredDuringExecution"):
            terms = node_affinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms
            feasible = self._by_labels(filters.label_keys(terms), self._allows)
            self._reject(feasible == 0)
        preferences = node_affinity.preferredDuringSchedulingIgnoredDuringExecution
        if preferences:
            preferred_terms = [preference.preference for preference in preferences]
            self._base += self._by_labels(
                filters.label_keys(preferred_terms), self._preference_score
            )

    def _apply_volume_constraints(self) -> None:
        """Reject the nodes that do not satisfy the volume constraints, and favor their node."""
        table = self._table
        if (preferred := table.slots.get(self.volume_constraints.preferred_node)) is not None:
            self._base[preferred] += scores.VOLUMES_WEIGHT
        if self.volume_constraints.obstacle:
            self._reject(np.ones(table.capacity, np.bool_), self.volume_constraints.obstacle)
        for constraint in self.volume_constraints.constraints:
            node_names = filters.listed_node_names(constraint.terms)
            if node_names is None:
                keys = filters.label_keys(constraint.terms)
                satisfied = (
                    self._by_labels(keys, partial(self._satisfies_volume_constraint, constraint))
                    > 0
                )
            else:
                satisfied = np.zeros(table.capacity, np.bool_)
                satisfied[[table.slots[name] for name in node_names if name in table.slots]] = True
            self._reject(~satisfied, constraint.reason)

    def _satisfies_volume_constraint(self, constraint: NodeConstraint, slot: int) -> float:
        """Return whether a node satisfies a volume constraint, as a number for `_by_labels`."""
        node = self._table.nodes[slot]
        assert node is not None
        return not filters.volume_reason(
            constraint, self._table.node_labels[slot], node.metadata.name
        )

    def _reject(self, mask: npt.NDArray[np.bool_], reason: str = filters.AFFINITY) -> None:
        self._reason_codes[mask & (self._reason_codes == 0)] = self._code(reason)

    def _by_labels(
        self, keys: list[str] | None, evaluate: Callable[[int], float]
    ) -> npt.NDArray[np.float64]:
        """Return `evaluate(slot)` for every node that is still feasible, and 0 for the others.

        `evaluate` is called once per combination of values of the labels `keys`, or once per node
        if `keys` is None.
        """
        node_scores = np.zeros(len(self._reason_codes))
        remaining = np.flatnonzero(self._reason_codes == 0)
        first, group = self._table.labels.groups(keys, remaining)
        node_scores[remaining] = np.array([evaluate(int(remaining[index])) for index in first])[
            group
        ]
        return node_scores

    def _allows(self, slot: int) -> float:
        """Return 1 if a node matches the node selector and required node affinity, or else 0."""
        node = self._table.nodes[slot]
        assert node is not None
        labels = self._table.node_labels[slot]
        return float(affinity.matches_node(self.shape.spec, labels, node.metadata.name))

    def _preference_score(self, slot: int) -> float:
        node = self._table.nodes[slot]
        assert node is not None
        return scores.node_affinity_score(self.shape, node, self._table.node_labels[slot])

    def _evaluate_node(self, slot: int) -> None:
        """Recompute the reason and the part of the score that depend only on the node itself."""
        node = self._table.nodes[slot]
        if node is None:
            self._reason_codes[slot] = self._code("no such node")
            return
        labels = self._table.node_labels[slot]
        self._reason_codes[slot] = self._code(filters.static_reason(self.shape, node, labels))
        static_score = scores.static_score(self.shape, node, labels) + self._image_scores.get(
            slot, 0.0
        )
        session_score = scores.SESSION_WEIGHT if self._table.has_session[slot] else 0.0
        self._base[slot] = static_score + session_score + self._jitter[slot]

    def _code(self, reason: str) -> int:
        return self._reasons.setdefault(reason, len(self._reasons))

    def _catch_up(self) -> None:
        """Apply the changes in the table's log since the last call."""
        table = self._table
        if self._position == table.position:
            return
        changes = table.changes(self._position)
        if changes is None or table.capacity != len(self._score):
            self._build()
            return
        self._position = table.position
        if any(change.node_changed for change in changes):
            self._image_scores = scores.image_locality(self.shape, table)
        slots = dict.fromkeys(change.slot for change in changes)
        for slot in dict.fromkeys(change.slot for change in changes if change.node_changed):
            self._evaluate_node(slot)
            self._counted_masks.clear()
            self._spread_domains.clear()
        owner_pods = table.owner_counts(self.shape.owner)
        if self._spreads_owner:
            for slot in slots:
                self._spread_scores[slot] = scores.spread_score(owner_pods.get(slot, 0))
        if len(slots) > ONE_BY_ONE_MAX:
            self._rescore(np.fromiter(slots, np.intp, len(slots)))
        else:
            for slot in slots:
                self._rescore_one(slot)

    def _rescore(self, slots: npt.NDArray[np.intp]) -> None:
        table, shape = self._table, self.shape
        feasible = self._reason_codes[slots] == 0
        for resource, amount in shape.requests.items():
            row = table.rows.get(resource)
            if row is None:
                feasible[:] = False
            else:
                feasible &= table.free[row, slots] >= amount
        score = (
            scores.resource_scores(shape, table, slots)
            + self._base[slots]
            + self._spread_scores[slots]
        )
        self._score[slots] = np.where(feasible, score, NEVER)
        if shape.ports:
            for slot in table.ports:
                if not filters.has_ports(shape, table, slot):
                    self._score[slot] = NEVER

    def _rescore_one(self, slot: int) -> None:
        table, shape = self._table, self.shape
        if self._reason_codes[slot] or not filters.fits(shape, table, slot):
            self._score[slot] = NEVER
            return
        resource_score = scores.resource_score(shape, table, slot)
        self._score[slot] = resource_score + self._base[slot] + self._spread_scores[slot]


class RankingCache:
    """The rankings of the `KEPT_MAX` most recently used shapes.

    `demands` returns a shape's current volume constraints. The ranking of a shape with volumes is
    rebuilt every time.
    """

    KEPT_MAX = 64

    def __init__(self, table: NodeTable, demands: VolumeConstraintLookup) -> None:
        self._table = table
        self._demands = demands
        self._rankings: OrderedDict[PodShape, NodeRanking] = OrderedDict()

    def of(self, shape: PodShape, rng: np.random.Generator) -> NodeRanking:
        """Return the ranking for a shape. Shapes that differ only in their traits share one."""
        shape = shape.plain or shape
        if shape.needs_volumes:
            return NodeRanking(shape, self._table, rng, self._demands(shape))
        ranking = self._rankings.pop(shape, None) or NodeRanking(shape, self._table, rng)
        self._rankings[shape] = ranking
        if len(self._rankings) > self.KEPT_MAX:
            self._rankings.popitem(last=False)
        return ranking
