"""Lists what is wrong in a cluster, with each root cause once, at the most useful object.

Failing pods are listed as their workload. If their node or their claim is listed, they are left to
that. A Service, a route or an objective is listed only for a fault of its own. Failing requests
are listed only if no other problem explains them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.features.backups import restores
from holdfast.api.features.objectives import slo
from holdfast.api.features.volumes import moves, snapshots
from holdfast.api.kinds.columns import pods as pod_columns
from holdfast.api.objects import configuration, readiness
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.cache.indexes import NODE
from holdfast.control.features.backups import overview as backups
from holdfast.control.features.federation.multicluster.overview import service_faults
from holdfast.control.features.federation.overview import member_faults
from holdfast.control.features.federation.placement.overview import placement_faults
from holdfast.control.features.federation.routes.overview import unrouted_nodes
from holdfast.control.features.gateway import overview as traffic
from holdfast.control.features.objectives import health as objectives
from holdfast.control.features.volumes.moves import health as volume_moves
from holdfast.control.planning.diagnosis import deletions, signals
from holdfast.control.planning.diagnosis import nodes as node_diagnosis
from holdfast.control.planning.diagnosis import pods as pod_diagnosis
from holdfast.control.planning.diagnosis.context import Diagnosis
from holdfast.control.planning.overview import applications, faults, nodes
from holdfast.control.planning.overview.applications import ApplicationState, SuspectPods
from holdfast.control.planning.overview.scope import (
    TEXT_MAX,
    HealthState,
    OverviewScope,
    matches,
    window,
)
from holdfast.control.planning.readiness import pods as pod_readiness
from holdfast.control.planning.readiness.context import ROLLING, ReadinessState

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import WhyReply
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

WHY_BUDGET_S = 0.2
"""How long one reply may spend on `why`. The remaining problems get theirs in the next replies."""
WHY_AGE_S_MAX = 10.0
"""How long the answer of `why` is reused while the problem's object and cause stay the same."""
PROVISIONING_S = 60.0
"""How long a claim may wait for its volume."""


class _Severity(IntEnum):
    NODE = 0
    CLAIM = 1
    OUTAGE = 2
    TRAFFIC = 3
    PARTIAL = 4
    OBJECTIVE = 5


@dataclass(slots=True)
class _ListedProblem:
    severity: _Severity
    entry: CacheEntry
    summary: str
    since: float
    cause: str = ""
    pod: CacheEntry | None = None
    """The pod that explains the problem. It is examined only if the problem is in the window."""


class _WhyAnswer(NamedTuple):
    version: tuple[int, str]
    """The revision of the object and the cause, when `why` was asked."""
    answered_at: float
    reply: WhyReply


class ProblemLister:
    """Builds the replies of one stream, and keeps the answers of `why` between them."""

    def __init__(self, request: wire.OverviewRequest) -> None:
        self.is_complete = True
        """Whether the last reply had enough time to ask `why` about each new problem."""
        self._request = request
        self._answers: dict[Key, _WhyAnswer] = {}

    async def reply(
        self, scope: OverviewScope, why: Callable[[Key], Awaitable[WhyReply]]
    ) -> wire.ProblemsReply:
        """Return the requested part of the list of problems."""
        reply = wire.ProblemsReply()
        problems = await _find_problems(scope, reply)
        problems = [problem for problem in problems if matches(self._request, problem.entry.key)]
        problems.sort(key=lambda problem: (problem.severity, problem.entry.key[1:]))
        reply.total = len(problems)
        shown = window(self._request, problems)
        for problem in shown:
            await scope.slices.pause()
            reply.problems.add(
                object=scope.health(problem.entry.key, HealthState.DEGRADED, problem.summary),
                cause=" ".join(_cause(scope, problem).split())[:TEXT_MAX],
                since_time=problem.since,
            )
        versions = {
            problem.entry.key: (problem.entry.revision, listed.cause)
            for problem, listed in zip(shown, reply.problems, strict=True)
        }
        await self._ask_why(versions, why)
        for key, listed in zip(versions, reply.problems, strict=True):
            if key in self._answers:
                listed.why.CopyFrom(self._answers[key].reply)
        return reply

    async def _ask_why(
        self, versions: dict[Key, tuple[int, str]], why: Callable[[Key], Awaitable[WhyReply]]
    ) -> None:
        """Renew the missing and outdated answers, the oldest first, until the time is up."""
        clock = asyncio.get_running_loop().time
        started_at = clock()
        answers = self._answers = {k: v for k, v in self._answers.items() if k in versions}
        for key in sorted(versions, key=lambda k: answers[k].answered_at if k in answers else -1):
            answer = answers.get(key)
            is_current = answer is not None and answer.version == versions[key]
            if answer and is_current and answer.answered_at > started_at - WHY_AGE_S_MAX:
                continue
            if clock() > started_at + WHY_BUDGET_S:
                break
            try:
                answers[key] = _WhyAnswer(versions[key], clock(), await why(key))
            except ApiError:  # The object was just deleted, or the scheduler is just starting.
                answers.pop(key, None)
        self.is_complete = len(answers) == len(versions)


async def _find_problems(scope: OverviewScope, reply: wire.ProblemsReply) -> list[_ListedProblem]:
    """Return all problems in the scope, and add the counts to the reply."""
    groups = await applications.examine_pods(scope)
    states = await applications.examine_workloads(scope, groups)
    problems = [*await _node_problems(scope, reply), *await _claim_problems(scope)]
    problems += [_ListedProblem(_Severity.NODE, *fault) for fault in member_faults(scope)]
    problems += await _snapshot_problems(scope)
    problems += [_ListedProblem(_Severity.NODE, *fault) for fault in unrouted_nodes(scope)]
    problems += [_ListedProblem(_Severity.PARTIAL, *item) for item in await placement_faults(scope)]
    roots = {problem.entry.key for problem in problems}
    degraded = [state for state in states if state.health is HealthState.DEGRADED]
    reply.counts.add(group="workloads", total=len(states), healthy=len(states) - len(degraded))
    problems += filter(None, [await _workload_problem(scope, state, roots) for state in degraded])
    listed = {state.entry.key for state in states}
    unready: dict[str, list[CacheEntry]] = {}
    for key, pods in groups.items():
        unready.setdefault(key.namespace, []).extend(pods.unready)
        # The pod has no workload, or one that the caller may not list.
        if key not in listed and (pod := await _newest_failing(scope, pods, roots)):
            summary = pod_columns.status(pod.message)
            problems.append(
                _ListedProblem(_Severity.PARTIAL, pod, summary, pods.failing[pod], pod=pod)
            )
    await _count_pods(scope, unready, reply)
    problems += await _traffic_problems(scope, unready)
    problems += await _request_problems(scope, degraded, problems)
    async for entry, condition in backups.failures(scope):
        since, summary = condition.lastTransitionTime.seconds, condition.reason
        problems.append(_ListedProblem(_Severity.PARTIAL, entry, summary, since, condition.message))
    reported = {problem.entry.key for problem in problems}
    reported.update(pod.key for pods in groups.values() for pod in pods.failing)
    problems += await _deletion_problems(scope, reported)
    return problems + await _objective_problems(scope, {state.entry.key for state in degraded})


async def _count_pods(
    scope: OverviewScope, unready: dict[str, list[CacheEntry]], reply: wire.ProblemsReply
) -> None:
    names = [scope.namespace]
    if not scope.includes("pods", scope.namespace):
        names = []
        for entry in scope.cache.list("namespaces"):
            await scope.slices.pause()
            names += [entry.key.name] if scope.includes("pods", entry.key.name) else []
    if names:
        total = sum(scope.cache.count("pods", name) for name in names)
        healthy = max(0, total - sum(map(len, unready.values())))
        reply.counts.add(group="pods", total=total, healthy=healthy)


async def _node_problems(scope: OverviewScope, reply: wire.ProblemsReply) -> list[_ListedProblem]:
    """Return the failing nodes. For one namespace, only those with pods of it count."""
    if not scope.caller.may("list", "nodes"):
        return []
    problems, entries = [], scope.cache.list("nodes")
    count = reply.counts.add(group="nodes", total=len(entries))
    for entry in entries:
        await scope.slices.pause()
        state, summary, since = nodes.state_of(entry.message, scope.caller.now)
        count.healthy += state in (HealthState.HEALTHY, HealthState.SUSPENDED)
        if state is not HealthState.DEGRADED:
            continue
        pods = scope.caller.by_index("pods", NODE, entry.key.name)
        if not scope.namespace or any(pod.key.namespace == scope.namespace for pod in pods):
            diagnosis = node_diagnosis.check_conditions(scope.caller, entry.message)
            cause = diagnosis.problems[0]
            problems.append(_ListedProblem(_Severity.NODE, entry, summary, since, cause))
    return problems


def claim_fault(scope: OverviewScope, entry: CacheEntry) -> str:
    """Return why a claim has no volume although it should have one by now, or ""."""
    claim, context = entry.message, scope.readiness
    is_usable = claim.status.phase == "Bound" and not restores.is_incomplete(claim)
    if is_usable or claim.metadata.HasField("deletionTimestamp"):
        return ""
    created_at = claim.metadata.creationTimestamp.seconds
    result = pod_readiness.evaluate_claim(context, entry)
    if result.state is ReadinessState.FAILED:
        return result.reason if context.has_lasted(created_at) else ""
    return result.reason if context.has_lasted(created_at, PROVISIONING_S) else ""


async def _claim_problems(scope: OverviewScope) -> list[_ListedProblem]:
    problems = []
    async for entry in scope.entries(claims.CLAIMS):
        if cause := claim_fault(scope, entry):
            phase, since = entry.message.status.phase, entry.message.metadata.creationTimestamp
            known_since = 0 if phase == "Lost" else since.seconds
            summary = _claim_summary(entry)
            problems.append(_ListedProblem(_Severity.CLAIM, entry, summary, known_since, cause))
    async for entry in scope.entries(moves.RESOURCE):
        if cause := volume_moves.fault(entry.message, scope.caller.now):
            phase, ended = entry.message.status.phase, entry.message.status.completionTime
            problems.append(_ListedProblem(_Severity.PARTIAL, entry, phase, ended.seconds, cause))
    return problems


def _claim_summary(entry: CacheEntry) -> str:
    """Return the state of a faulty claim. One that waits for its data can already be Bound."""
    claim = entry.message
    if claim.status.phase != "Lost" and restores.is_incomplete(claim):
        has_failed = restores.state(claim) == restores.RestoreReason.FAILED
        return "Restore failed" if has_failed else "Not restored yet"
    return "Not copied yet" if claim.status.phase == "Bound" else str(claim.status.phase)


async def _snapshot_problems(scope: OverviewScope) -> list[_ListedProblem]:
    problems = []
    async for entry in scope.entries(snapshots.SNAPSHOTS):
        since = entry.message.metadata.creationTimestamp.seconds
        error = snapshots.read_snapshot(entry.message).error
        if error and scope.readiness.has_lasted(since, PROVISIONING_S):
            problems.append(_ListedProblem(_Severity.PARTIAL, entry, "Failed", since, error))
    return problems


async def _newest_failing(
    scope: OverviewScope, pods: SuspectPods, roots: set[Key]
) -> CacheEntry | None:
    """Return the newest failing pod that no listed node or claim explains."""
    for entry in sorted(pods.failing, key=lambda pod: -pod.created):
        await scope.slices.pause()
        pod, namespace = entry.message, entry.key.namespace
        causes = [(claims.CLAIMS, namespace, name) for name in claims.used_by(pod)]
        if faults.is_on_lost_node(scope.readiness, pod):
            causes.append(("nodes", "", pod.spec.nodeName))
        if roots.isdisjoint(causes):
            return entry
    return None


async def _workload_problem(
    scope: OverviewScope, state: ApplicationState, roots: set[Key]
) -> _ListedProblem | None:
    entry, fault = state.entry, state.fault
    _, ready, _ = applications.pod_counts(entry)
    severity, summary = (
        _Severity.PARTIAL if ready else _Severity.OUTAGE,
        applications.describe(entry),
    )
    if fault and not (fault.is_effect and state.pods.failing):
        return _ListedProblem(severity, entry, summary, fault.since, fault.cause, fault.pod)
    if pod := await _newest_failing(scope, state.pods, roots):
        return _ListedProblem(severity, entry, summary, min(state.pods.failing.values()), pod=pod)
    return None


async def _traffic_problems(
    scope: OverviewScope, unready: dict[str, list[CacheEntry]]
) -> list[_ListedProblem]:
    problems = []
    async for entry in scope.entries("services"):
        pods = unready.get(entry.key.namespace, ())
        if cause := traffic.service_fault(scope.readiness, entry, pods):
            problems.append(_ListedProblem(_Severity.TRAFFIC, entry, "Unreachable", 0, cause))
    for resource in traffic.ROUTING:
        async for entry in scope.entries(resource):
            state, cause, _ = traffic.route_state(scope.readiness, entry)
            if state is ReadinessState.FAILED:
                problems.append(_ListedProblem(_Severity.TRAFFIC, entry, "Not served", 0, cause))
            elif cause := traffic.certificate_fault(scope.readiness, entry):
                summary = traffic.BAD_CERTIFICATE
                problems.append(_ListedProblem(_Severity.TRAFFIC, entry, summary, 0, cause))
    async for entry, summary, cause in service_faults(scope):
        problems.append(_ListedProblem(_Severity.TRAFFIC, entry, summary, 0, cause))
    return problems


async def _request_problems(
    scope: OverviewScope, degraded: list[ApplicationState], listed: list[_ListedProblem]
) -> list[_ListedProblem]:
    """List each unexplained failure at its workload, or else at its Service or its route."""
    causes = [problem.entry for problem in listed]
    causes += [state.entry for state in degraded if state.pods.failing]
    explained = {failure for entry in causes for failure in scope.requests.of(entry.key)}
    entries, problems = [state.entry for state in degraded], []
    for resource in ("services", *traffic.ROUTING):
        entries += [entry async for entry in scope.entries(resource)]
    for entry in entries:
        await scope.slices.pause()
        if failures := [item for item in scope.requests.of(entry.key) if item not in explained]:
            explained.update(failures)
            summary, cause = traffic.REQUESTS_FAIL, scope.requests.describe(failures[0])
            problems.append(_ListedProblem(_Severity.TRAFFIC, entry, summary, 0, cause))
    return problems


async def _deletion_problems(scope: OverviewScope, reported: set[Key]) -> list[_ListedProblem]:
    """List the stuck deletions of objects not yet reported. A namespace stands for its contents."""
    problems, stuck_namespaces = [], set()
    for key, entry in sorted(scope.tracker.deleting.items(), key=lambda item: item[0].namespace):
        await scope.slices.pause()
        is_namespace = key.resource == deletions.NAMESPACES
        if is_namespace:
            is_included = scope.namespace in ("", key.name) and scope.caller.may_read(*key)
        else:
            is_included = scope.includes(key.resource, key.namespace)
        if not is_included or key in reported or key.namespace in stuck_namespaces:
            continue
        if stuck := deletions.stuck_deletion(scope.readiness, entry):
            problems.append(_ListedProblem(_Severity.PARTIAL, entry, "Terminating", *stuck))
            if is_namespace:
                stuck_namespaces.add(key.name)
    return problems


async def _objective_problems(scope: OverviewScope, degraded: set[Key]) -> list[_ListedProblem]:
    problems = []
    async for entry in scope.entries(slo.RESOURCE):
        met = readiness.condition(entry.message.status.conditions, slo.MET)
        if met is None or met.status != "False":
            continue
        diagnosis = objectives.diagnose(scope.caller, entry, ())
        if diagnosis.problems and degraded.isdisjoint(item.key for item in diagnosis.related):
            since, cause = met.lastTransitionTime.seconds, "; ".join(diagnosis.problems)
            problems.append(_ListedProblem(_Severity.OBJECTIVE, entry, "Not met", since, cause))
    return problems


def _cause(scope: OverviewScope, problem: _ListedProblem) -> str:
    """Return the root cause of a problem in one sentence."""
    if problem.pod is None:
        return problem.cause
    pod, caller = problem.pod.message, scope.caller
    if not pod.spec.nodeName and not readiness.pod_finished(pod):
        blockers = Diagnosis()
        pod_diagnosis.add_claims(caller, pod, blockers)
        return (blockers.problems or [pod_readiness.describe(scope.readiness, problem.pod)])[0]
    sentences = pod_diagnosis.on_node(caller, problem.pod).problems or ["it is not ready"]
    if problem.cause:
        return f"{problem.cause}; {sentences[0]}"
    if faults.is_on_lost_node(scope.readiness, pod):
        return sentences[0]
    reported = signals.diagnose(caller, problem.pod, as_server=False).problems
    if reported and sentences[0] in reported:  # Its effect follows, in case it is unrelated.
        effects = [sentence for sentence in sentences if sentence not in reported]
        return "; ".join([sentences[0], *effects[:1]])
    if problem.entry.key.resource in ROLLING:
        record = configuration.record_of(problem.entry.message)
        if record.changed:
            return f"after {record.cause}, {sentences[0]}"
    return sentences[0]
