"""The functions with which release 0.2.0 evaluated health, as readers of today's rules.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

import copy
import math
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import chain
from types import SimpleNamespace
from typing import Any, NamedTuple

from holdfast.api.features.backups import backups, standbys
from holdfast.api.features.federation import federation, multicluster, peer_nodes, placements
from holdfast.api.features.volumes import moves
from holdfast.api.objects import dependencies
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.cache import CacheEntry
from holdfast.control.features.volumes.health import diagnose_move
from holdfast.control.planning import pod_problems, workloads
from holdfast.control.planning.diagnosis import generic, nodes, signals, table
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    ProblemState,
    first_of,
    join_causes,
)
from holdfast.control.planning.overview.scope import HealthState, OverviewScope, health_of
from holdfast.control.planning.readiness import targets
from holdfast.control.store.commands import Key

_Fault = tuple[CacheEntry, str, float, str]
ROUTING = (*table.health_rules().routes, "gateways.gateway.networking.k8s.io")
_NO_OBJECTS: Any = None


class ReadinessState(StrEnum):
    """How far an object is."""

    READY = "ready"
    IN_PROGRESS = "in progress"
    FAILED = "failed"
    """It will not become ready unless someone changes something."""


class ObjectReadiness(NamedTuple):
    """The state of one object."""

    state: ReadinessState
    reason: str = ""
    """Why it is not ready, as a sentence in which "it" is the object."""
    pod: str = ""
    """The pod that the reason is about."""


READY = ObjectReadiness(ReadinessState.READY)


def in_progress(reason: str, pod: str = "") -> ObjectReadiness:
    """Return the state of an object that may still become ready."""
    return ObjectReadiness(ReadinessState.IN_PROGRESS, reason, pod)


def failed(reason: str, pod: str = "") -> ObjectReadiness:
    """Return the state of an object that will not become ready."""
    return ObjectReadiness(ReadinessState.FAILED, reason, pod)


class WorkloadFault(NamedTuple):
    """A failure of a workload that none of its active pods shows."""

    cause: str
    since: float
    """In Unix seconds, or 0 if it is unknown."""
    pod: CacheEntry | None = None
    """A failed pod that explains more."""
    is_effect: bool = False
    """Whether a failing pod, if there is one, is the real cause."""


@dataclass
class ReadinessContext(DiagnosisContext):
    """A caller's context during a wait."""

    caller: DiagnosisContext
    waited_s: float
    proxies_revision: float
    gateways_revision: float
    configuration_users: dict[str, Any] = field(default_factory=dict)
    rollouts: dict[object, ObjectReadiness] = field(default_factory=dict)
    terminating: dict[str, bool] = field(default_factory=dict)

    def __post_init__(self) -> None:
        """Take everything else from the caller's context."""
        vars(self).update(vars(self.caller) | vars(self), is_brief=True, _memo={})

    def failed_after_grace(self, reason: str, since: float = 0.0, pod: str = "") -> ObjectReadiness:
        """Return the state of an object with a problem that sometimes heals in a moment."""
        return (failed if self.has_lasted(since) else in_progress)(reason, pod)


@property  # type: ignore[misc]
def scope_readiness(self: OverviewScope) -> ReadinessContext:
    """`OverviewScope.readiness`."""
    return ReadinessContext(self.caller, self.caller.waited_s, math.inf, math.inf)


def add_problem(self: Diagnosis, problem: str, hint: str = "", command: str = "") -> None:
    """`Diagnosis.add`."""
    self.note("Unknown", problem, hint, command)


def examine(context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]) -> Diagnosis:
    """Apply an object's rule, with the features' additions."""
    return context.rules.examine(context, entry, pods)


def _readiness(diagnosis: Diagnosis) -> ObjectReadiness:
    if (problem := diagnosis.obstacle()) is None:
        return READY
    state = failed if problem.state is ProblemState.FAILED else in_progress
    return state(problem.detail, problem.pod.key.name if problem.pod else "")


def evaluate(context: DiagnosisContext, entry: CacheEntry) -> ObjectReadiness:
    """Return the readiness of an object of any kind."""
    return _readiness(examine(context, entry, ()))


def evaluate_target(context: DiagnosisContext, target: wire.WaitTarget) -> ObjectReadiness:
    """Return the readiness of the target of a wait."""
    result = targets.wait_result(context, target)
    state = failed if result.state == wire.WAIT_FAILED else in_progress
    return READY if result.state == wire.WAIT_READY else state(result.reason, result.pod)


def from_status(status: Any, generation: int, required: str = "") -> ObjectReadiness:
    """Return the readiness that a status reports."""
    generic.follow_status(status, generation, required, diagnosis := Diagnosis())
    return _readiness(diagnosis)


def describe_pod(context: DiagnosisContext, entry: CacheEntry) -> str:
    """Return why a pod is not ready."""
    return "; ".join(examine(context, entry, ()).causes) or "it has only just started"


def dependency_state(context: DiagnosisContext, entry: CacheEntry) -> ObjectReadiness | None:
    """Return the state of a workload that waits for its dependencies, or else None."""
    return evaluate(context, entry) if dependencies.is_waiting(entry.message) else None


def fatal_probe(status: Any, container: Any, events: Sequence[Any], now: float) -> str:
    """Describe a probe failure that stops the container, or return ""."""
    problem = pod_problems.find_fatal_probe(status, container, events, now)
    return problem.cause if problem else ""


def is_current(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether the fault that an Event reports still exists."""
    return signals.read(context, entry) is not None


def workload_fault(
    context: DiagnosisContext, entry: CacheEntry, *, has_changing_pods: bool
) -> WorkloadFault | None:
    """Return the lasting problem of a workload that none of its active pods shows, or None."""
    for problem in examine(context, entry, ()).lasting():
        is_inherited = problem.pod is not None and problem.reason != "JobFailed"
        if not is_inherited and not (has_changing_pods and problem.reason in workloads.REJECTIONS):
            is_effect = problem.reason in ("ProgressDeadlineExceeded", "RolledBack")
            cause = problem.headline or problem.cause
            return WorkloadFault(cause, problem.since, problem.pod, is_effect)
    return None


def service_fault(
    context: DiagnosisContext, entry: CacheEntry, unready: Iterable[CacheEntry]
) -> str:
    """Return what is wrong with a Service itself, or ""."""
    context = copy.copy(context)
    context.suspects = {(entry.key.namespace, ""): [*unready]}
    return join_causes(examine(context, entry, ()).lasting()[:1])


def claim_fault(scope: OverviewScope, entry: CacheEntry) -> str:
    """Return why a claim has no volume although it should have one by now, or ""."""
    return join_causes(scope.examine(entry).lasting())


def move_fault(move: Any, now: float) -> str:
    """Return the problem of a move that needs attention, or ""."""
    key = Key(moves.RESOURCE, move.metadata.namespace, move.metadata.name)
    entry: Any = SimpleNamespace(key=key, message=move)
    problem = first_of(diagnose_move(DiagnosisContext(_NO_OBJECTS, now), entry, ()).lasting())
    return problem.detail if problem else ""


def node_state(node: Any, now: float) -> tuple[HealthState, str, float]:
    """Return a node's health, its state in a few words, and since when it fails."""
    state, problem = health_of(nodes.check_conditions(DiagnosisContext(_NO_OBJECTS, now), node))
    if problem:
        return state, problem.label, problem.since if problem.needs_attention else 0
    return (
        (HealthState.SUSPENDED, "Cordoned", 0) if node.spec.unschedulable else (state, "Ready", 0)
    )


def _faults(scope: OverviewScope, *resources: str) -> Iterator[_Fault]:
    listed: set[Key] = set()
    for entry in chain.from_iterable(map(scope.cache.list, resources)):
        for problem in scope.examine(entry).lasting()[:1] if scope.includes(*entry.key[:2]) else ():
            if listed.isdisjoint(problem.origins):
                listed.add(entry.key)
                cause = problem.headline or problem.cause
                yield entry, problem.label or problem.reason, problem.since, cause


def member_faults(scope: OverviewScope) -> Iterator[_Fault]:
    """Yield the members that this cluster cannot work with."""
    return _faults(scope, federation.RESOURCE)


def unrouted_nodes(scope: OverviewScope) -> Iterator[_Fault]:
    """Yield the PeerNodes whose pods cannot be routed."""
    return _faults(scope, peer_nodes.RESOURCE)


async def placement_faults(scope: OverviewScope) -> list[_Fault]:
    """Return the stalled Placements."""
    return [*_faults(scope, placements.RESOURCE)]


async def service_faults(scope: OverviewScope) -> AsyncIterator[tuple[CacheEntry, str, str]]:
    """Yield the ServiceExports and ServiceImports that report a problem."""
    for entry, summary, _, cause in _faults(scope, multicluster.EXPORTS, multicluster.IMPORTS):
        yield entry, summary, cause


async def failures(scope: OverviewScope) -> AsyncIterator[tuple[CacheEntry, Any]]:
    """Yield the failing repositories, schedules and standbys, each with its condition."""
    for entry, *_ in _faults(scope, backups.REPOSITORIES, backups.SCHEDULES, standbys.RESOURCE):
        if condition := backups.failed_condition(entry.message):
            yield entry, condition
