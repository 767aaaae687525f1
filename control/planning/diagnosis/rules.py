"""The registry of health rules, and the one function that applies them to an object.

A feature adds its rules in `register(rules)` of its module `health`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.advice.recovery_steps import Precondition
from holdfast.control.cache.indexes import OWNER
from holdfast.control.planning.diagnosis import deletions, generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import WhyReply
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

PodFinder = Callable[[DiagnosisContext, "CacheEntry"], Iterable["CacheEntry | None"]]
"""Yields the pods whose problems are also an object's problems.

A search through many pods yields None for each one that it skips, so that the caller can let other
work run in between.
"""
Diagnoser = Callable[[DiagnosisContext, "CacheEntry", Sequence["CacheEntry"]], Diagnosis]
"""A rule. Only `why` passes the pods that the PodFinder found, so no state may depend on them."""
Addition = Callable[[DiagnosisContext, "CacheEntry", Diagnosis], None]
"""Adds to the result of a rule."""
Predicate = Callable[[DiagnosisContext, "CacheEntry"], bool]
EventReader = Callable[[DiagnosisContext, "CacheEntry"], HealthProblem | None]
"""Returns the fault that an Event reports, or None if it is over. Its subject is a pod."""
RouteReader = Callable[["CacheEntry"], tuple[set[str], list[str]]]
"""Returns the names of a route's Services in its own namespace, and its URLs or hosts."""
ScalerFinder = Callable[[DiagnosisContext, "CacheEntry"], Iterable[tuple["CacheEntry", str, bool]]]
"""Yields each object that scales a workload, its summary, and whether its state is known."""
CauseFinder = Callable[[DiagnosisContext, "CacheEntry", "WhyReply"], Awaitable[None]]
"""Adds to an answer of `why` what led to its problems."""
ClusterRule = Callable[[DiagnosisContext], Mapping[str, Diagnosis]]
"""Returns the health of parts of the cluster that are no objects, each under a stable name."""

CLUSTER = "cluster"
"""The resource in the key of such a part."""


class ProblemRank(IntEnum):
    """The place of a kind in the list of problems."""

    NODE = 0
    CLAIM = 1
    OUTAGE = 2
    TRAFFIC = 3
    PARTIAL = 4
    OBJECTIVE = 5


def _controlled_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterable[CacheEntry]:
    pods = context.by_index("pods", OWNER, entry.message.metadata.uid)
    return (pod for pod in pods if pod.message.status.phase != "Succeeded")


class Examination(NamedTuple):
    """The functions that examine one kind."""

    diagnose: Diagnoser = generic.diagnose
    pods: PodFinder = _controlled_pods
    configuration: Diagnoser | None = None
    """Finds the mistakes that are visible before anything runs, which `holdfast plan` reports."""


class HealthRules:
    """The rule of each kind. A kind without one is examined by its conditions."""

    def __init__(self) -> None:
        self.by_resource: dict[str, Examination] = {}
        self.ranks: dict[str, ProblemRank] = {}
        """The resources that the list of problems covers."""
        self.events: dict[str, EventReader] = {}
        """By reason, the readers of the Events about faults of a pod that no status shows."""
        self.populators: list[tuple[Addition, str]] = []
        """What reports a claim that waits for its data, and the type of its condition, if any."""
        self.missing_claims: list[Callable[[DiagnosisContext, str, str, Diagnosis], None]] = []
        """Each gets the namespace and name of a claim that a pod lacks, and adds its advice."""
        self.routes: dict[str, RouteReader] = {}
        """The resources that lead requests to Services."""
        self.scalers: list[ScalerFinder] = []
        self.cause_finders: list[CauseFinder] = []
        self.cluster_rules: list[ClusterRule] = []
        """Their problems are listed for the callers who may list nodes."""
        self.maintenance: list[Callable[[DiagnosisContext, str], bool]] = []
        """Each returns whether the named machine is drained or down as planned, and not overdue."""
        self.rebootable: list[Callable[[DiagnosisContext, str], bool]] = []
        """Each returns whether `holdfast reboot` can begin a new reboot of the named machine."""
        self.preconditions: list[Callable[[DiagnosisContext], Iterable[Precondition]]] = []
        """Each returns some preconditions of steps that hold."""
        self.stand_ins: dict[Key, Callable[[DiagnosisContext], HealthProblem | None]] = {}
        """By origin, its problem as the alert of a team that may not read it says it."""
        self.deletion_limits_s: dict[str, float] = {}
        """By resource, how long a deletion may take, if that is longer than usual."""
        self._conditions: dict[str, str | None] = {}
        self._additions: dict[str, list[Addition]] = {}
        self._overrides: dict[str, list[tuple[Predicate, Diagnoser]]] = {}

    def add(
        self,
        resource: str,
        rule: Diagnoser,
        *,
        pods: PodFinder = _controlled_pods,
        configuration: Diagnoser | None = None,
        rank: ProblemRank | None = ProblemRank.PARTIAL,
        condition: str | None = "",
    ) -> None:
        """Register the rule of a built-in or custom resource. See `Examination` for the functions.

        With the `rank` None, the list of problems leaves the kind out. An object is ready only if
        its status agrees (see `generic.follow_status`): `condition` names a condition that it must
        have, and None leaves the status to the rule.
        """
        assert resource not in self.by_resource, f"{resource} has a rule already"
        self.by_resource[resource] = Examination(rule, pods, configuration)
        self._conditions[resource] = condition
        if rank is not None:
            self.ranks[resource] = rank

    def extend(self, resources: Iterable[str], addition: Addition) -> None:
        """Register an addition to the rules of other kinds. Additions run in order."""
        for resource in resources:
            self._additions.setdefault(resource, []).append(addition)

    def override(self, resources: Iterable[str], applies: Predicate, rule: Diagnoser) -> None:
        """Register the only rule for objects that stand for others. Lists leave those out."""
        for resource in resources:
            self._overrides.setdefault(resource, []).append((applies, rule))

    def override_of(self, context: DiagnosisContext, entry: CacheEntry) -> Diagnoser | None:
        """Return the rule that replaces the one of an object's kind, or None."""
        for applies, rule in self._overrides.get(entry.key.resource, ()):
            if applies(context, entry):
                return rule
        return None

    def drop_impossible_steps(self, context: DiagnosisContext, diagnosis: Diagnosis) -> None:
        """Remove the steps whose preconditions do not hold."""
        if any(step.needs for problem in diagnosis.problems for step in problem.steps):
            holds = {each for find in self.preconditions for each in context.once(find)}
            diagnosis.keep_applicable(holds)

    def examine(
        self, context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry] = ()
    ) -> Diagnosis:
        """Return the health of an object."""
        resource = entry.key.resource
        if rule := self.override_of(context, entry):
            diagnosis = rule(context, entry, pods)
        else:
            examination = self.by_resource.get(resource) or Examination()
            diagnosis = examination.diagnose(context, entry, pods)
            if (condition := self._conditions.get(resource, "")) is not None:
                generation = entry.message.metadata.generation
                generic.follow_status(generic.status_of(entry), generation, condition, diagnosis)
            for addition in self._additions.get(resource, ()):
                addition(context, entry, diagnosis)
        if entry.is_deleting:
            deletions.add_deletion(context, entry, diagnosis)
        for part in (diagnosis, *diagnosis.shared.values()):
            if not part.problems:
                continue
            self.drop_impossible_steps(context, part)
            # A hint that belongs to no problem is for all of them.
            taken = [problem.step for problem in part.problems]
            step = next((hint for hint in part.hints if hint not in taken), None)
            part.problems = [
                replace(problem, subject=problem.subject or entry.key, step=problem.step or step)
                for problem in part.problems
            ]
        return diagnosis
