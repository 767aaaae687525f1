"""Suggests a fix for an unschedulable pod, to append to the message of its PodScheduled condition.

The scheduler asks for a suggestion whenever it rechecks unschedulable pods, once per shape, so the
search must be cheap. Only a few fixes are considered, and each is tested only against the node that
it targets, by the scheduler's filters. If the pod has inter-pod rules or volumes, only changes to
the pod itself are considered, and each is tested by ranking all nodes for the changed pod. A
suggestion is kept for as long as it still works, so the message does not change just because other
pods moved. To list all fixes, use `holdfast why`.

A shape is a set of scheduling requirements that equal pods share. A pod's traits are the namespace
and labels that affinity rules match.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.planning import candidates, trials
from holdfast.control.planning.candidates import CandidateFix
from holdfast.control.planning.steps import AddNode
from holdfast.control.scheduler import filters
from holdfast.control.scheduler.ranking import NodeRanking

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.scheduler.affinity_terms import PodTraits
    from holdfast.control.scheduler.placement import RejectedNodes
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable

KEPT_MAX = 4096
"""The most shapes whose suggestion is cached."""
SEARCH_EVERY = 16
"""If no fix was found, the search is repeated only once in this many rechecks."""
TRIALS_MAX = 4
"""The most candidate fixes that one search tests."""


class _Suggestion(NamedTuple):
    """A fix that was found to work, and the pod's shape after it."""

    candidate: CandidateFix
    shape: PodShape


class SmallestChangeAdvisor:
    """The `FitAdvisor` that suggests the smallest working fix. `rng` breaks ties between nodes."""

    def __init__(self, rng: np.random.Generator) -> None:
        self._rng = rng
        self._suggestions: dict[PodShape, _Suggestion] = {}
        self._skips_left: dict[PodShape, int] = {}  # rechecks left before the next search

    def of(
        self,
        table: NodeTable,
        ranking: NodeRanking,
        traits: PodTraits | None,
        rejections: RejectedNodes,
    ) -> str:
        """Return a sentence with the smallest fix, or "" if none is known."""
        shape = ranking.shape
        suggestion = self._suggestions.pop(shape, None)
        if suggestion is None or not self._fix_works(table, ranking, traits, suggestion):
            suggestion = self._search(table, ranking, traits, rejections)
        if suggestion is None:
            return ""
        self._suggestions[shape] = suggestion
        if len(self._suggestions) > KEPT_MAX:
            del self._suggestions[next(iter(self._suggestions))]
        return f"To make it fit, {format_steps(suggestion.candidate)}."

    def _search(
        self,
        table: NodeTable,
        ranking: NodeRanking,
        traits: PodTraits | None,
        rejections: RejectedNodes,
    ) -> _Suggestion | None:
        shape = ranking.shape
        skips_left = self._skips_left.pop(shape, 0)
        if not skips_left:
            fixes = candidates.find_candidates(table, shape, rejections, candidates.BRIEF)
            for candidate in fixes[:TRIALS_MAX]:
                suggestion = _Suggestion(candidate, trials.shape_after(shape, candidate.steps))
                if self._fix_works(table, ranking, traits, suggestion):
                    return suggestion
        self._skips_left[shape] = (skips_left or SEARCH_EVERY) - 1
        if len(self._skips_left) > KEPT_MAX:
            del self._skips_left[next(iter(self._skips_left))]
        return None

    def _fix_works(
        self,
        table: NodeTable,
        ranking: NodeRanking,
        traits: PodTraits | None,
        suggestion: _Suggestion,
    ) -> bool:
        """Return whether the pod would find a node after the suggested steps."""
        if traits is None and not ranking.shape.needs_volumes:
            return _node_fits(table, suggestion)
        # A step that has a command changes the cluster rather than the pod. With inter-pod rules
        # or volumes, only changes to the pod can be tested cheaply.
        if any(step.command for step in suggestion.candidate.steps):
            return False
        changed = NodeRanking(suggestion.shape, table, self._rng, ranking.volume_constraints)
        return changed.best(traits) >= 0


def format_steps(candidate: CandidateFix) -> str:
    """Return the candidate's steps as one imperative clause."""
    return " and ".join(step.text for step in candidate.steps)


def _node_fits(table: NodeTable, suggestion: _Suggestion) -> bool:
    """Return whether the candidate's target node would accept the pod."""
    (steps, slot), shape = suggestion
    first = steps[0]
    if isinstance(first, AddNode):
        if first.like and first.like not in table.slots:
            return False
        node = trials.new_node(table, first)
        return not filters.static_reason(shape, node, dict(node.metadata.labels))
    target = table.nodes[slot]
    if target is None or any(step.node not in ("", target.metadata.name) for step in steps):
        return False
    changed = trials.node_after(target, steps)
    reason = filters.static_reason(shape, changed, dict(changed.metadata.labels))
    return not reason and filters.fits(shape, table, slot)
