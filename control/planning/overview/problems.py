"""Lists what is wrong in a cluster, with each root cause once, at the most useful object.

Failing pods are listed as their workload. A problem whose origin has a lasting problem too, such as
a pod's node, is left to that. An incident that several objects share is listed at the first of
them, and only if none of them has another problem.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.cache.indexes import NODE
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import deletions
from holdfast.control.planning.diagnosis import pods as pod_diagnosis
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, first_of
from holdfast.control.planning.diagnosis.rules import ProblemRank
from holdfast.control.planning.overview import applications
from holdfast.control.planning.overview.applications import SuspectPods
from holdfast.control.planning.overview.scope import (
    TEXT_MAX,
    HealthState,
    OverviewScope,
    health_of,
    matches,
    window,
)

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail, WhyReply
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

WHY_BUDGET_S = 0.2
"""How long one reply may spend on `why`. The remaining problems get theirs in the next replies."""
WHY_AGE_S_MAX = 10.0
"""How long the answer of `why` is reused while the problem's object and cause stay the same."""
EXAMINED_MAX = 10_000
"""The most problems in the reply about one resource."""


class _ListedProblem(NamedTuple):
    rank: ProblemRank
    entry: CacheEntry
    summary: str
    root: HealthProblem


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
        problems.sort(key=lambda problem: (problem.rank, problem.entry.key[1:]))
        reply.total = len(problems)
        shown = window(self._request, problems)
        for problem in shown:
            await scope.slices.pause()
            reply.problems.add(
                object=scope.health(problem.entry.key, HealthState.DEGRADED, problem.summary),
                cause=" ".join(_cause(scope, problem.root).split())[:TEXT_MAX],
                since_time=problem.root.since,
                problem=_bounded(problem.root),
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


async def examine_resource(scope: OverviewScope, resource: str) -> wire.ProblemsReply:
    """Return the own problems, in any state, of the objects of one resource."""
    problems = [
        _bounded(problem)
        async for entry in scope.entries(resource)
        for problem in scope.examine(entry).problems
    ]
    return wire.ProblemsReply(examined=wire.ExaminedObjects(problems=problems[:EXAMINED_MAX]))


def _bounded(problem: HealthProblem) -> ProblemDetail:
    cause, detail = problem.cause[:TEXT_MAX], problem.detail[:TEXT_MAX]
    return replace(problem, cause=cause, detail=detail).to_message()


async def _find_problems(scope: OverviewScope, reply: wire.ProblemsReply) -> list[_ListedProblem]:
    """Return all problems in the scope, and add the counts to the reply."""
    groups = await applications.examine_pods(scope)
    unwell = {
        entry: diagnosis
        async for entry, diagnosis in _examine_all(scope, groups, reply)
        if diagnosis.shared or diagnosis.lasting()
    }
    roots = {entry.key for entry in unwell}
    roots.update(pod.key for pods in groups.values() for pod in pods.failing)
    explained = {incident for item in unwell.values() if item.lasting() for incident in item.shared}
    problems = []
    for entry, diagnosis in unwell.items():
        await scope.slices.pause()
        own = [problem for problem in diagnosis.lasting() if roots.isdisjoint(problem.origins)]
        shared = [part for incident, part in diagnosis.shared.items() if incident not in explained]
        explained.update(diagnosis.shared)
        if problem := first_of(own):
            problems.append(_listed(scope, entry, problem))
        elif shared and (problem := first_of(shared[0].lasting())):
            problems.append(_ListedProblem(ProblemRank.TRAFFIC, entry, problem.label, problem))
    return problems


def _listed(scope: OverviewScope, entry: CacheEntry, problem: HealthProblem) -> _ListedProblem:
    rank, summary = ProblemRank.PARTIAL, problem.label
    if problem.reason != workloads.TERMINATING:
        rank = scope.caller.rules.ranks.get(entry.key.resource, rank)
        if entry.key.resource in workloads.OWNERS:
            _, ready, _ = workloads.pod_counts(entry)
            rank, summary = rank if ready else ProblemRank.OUTAGE, applications.describe(entry)
    return _ListedProblem(rank, entry, summary, problem)


async def _examine_all(
    scope: OverviewScope, groups: dict[Key, SuspectPods], reply: wire.ProblemsReply
) -> AsyncIterator[tuple[CacheEntry, Diagnosis]]:
    """Yield the health of each object that may be listed, and add the counts to the reply."""
    async for node in _examine_nodes(scope, reply):
        yield node
    states = await applications.examine_workloads(scope, groups)
    degraded = [state for state in states if state.health is HealthState.DEGRADED]
    reply.counts.add(group="workloads", total=len(states), healthy=len(states) - len(degraded))
    await _count_pods(scope, sum(len(pods.unready) for pods in groups.values()), reply)
    for state in degraded:
        yield state.entry, state.diagnosis
    listed = {state.entry.key for state in states}
    for key, pods in groups.items():
        await scope.slices.pause()
        # The pod has no workload, or one that the caller may not list.
        if key not in listed and (pod := pod_diagnosis.representative(scope.caller, pods.failing)):
            yield pod, scope.examine(pod)
    for resource in scope.caller.rules.ranks:
        if resource not in ("nodes", *workloads.OWNERS):
            async for entry in scope.entries(resource):
                yield entry, scope.examine(entry)
    for key, entry in [*scope.tracker.deleting.items()]:
        await scope.slices.pause()
        if key.resource == deletions.NAMESPACES:
            is_included = scope.namespace in ("", key.name) and scope.caller.may_read(*key)
        else:
            is_included = scope.includes(key.resource, key.namespace)
        if is_included and deletions.is_stuck(scope.caller, entry):
            diagnosis = scope.examine(entry)
            if diagnosis.problems[0].reason == workloads.TERMINATING:  # Not so for a failing pod.
                yield entry, diagnosis


async def _examine_nodes(
    scope: OverviewScope, reply: wire.ProblemsReply
) -> AsyncIterator[tuple[CacheEntry, Diagnosis]]:
    """Count the nodes, and yield the failing ones. For one namespace, they must have its pods."""
    if not scope.caller.may("list", "nodes"):
        return
    entries = scope.cache.list("nodes")
    count = reply.counts.add(group="nodes", total=len(entries))
    for entry in entries:
        await scope.slices.pause()
        diagnosis = scope.examine(entry)
        state, _ = health_of(diagnosis)
        count.healthy += state is HealthState.HEALTHY
        if state is HealthState.DEGRADED:
            pods = scope.caller.by_index("pods", NODE, entry.key.name)
            if not scope.namespace or any(pod.key.namespace == scope.namespace for pod in pods):
                yield entry, diagnosis


async def _count_pods(scope: OverviewScope, unready: int, reply: wire.ProblemsReply) -> None:
    names = [scope.namespace]
    if not scope.includes("pods", scope.namespace):
        names = []
        for entry in scope.cache.list("namespaces"):
            await scope.slices.pause()
            names += [entry.key.name] if scope.includes("pods", entry.key.name) else []
    if names:
        total = sum(scope.cache.count("pods", name) for name in names)
        healthy = max(0, total - unready)
        reply.counts.add(group="pods", total=total, healthy=healthy)


def _cause(scope: OverviewScope, problem: HealthProblem) -> str:
    """Return the cause of a problem, followed by that of the failed pod that shows it."""
    pod = problem.pod
    if pod is None or pod.key == problem.subject or not readiness.pod_finished(pod.message):
        return problem.headline or problem.cause
    return "; ".join([problem, *scope.examine(pod).problems[:1]])
