"""Lists what is wrong in a cluster, with each root cause once, at the most useful object.

Failing pods are listed as their workload, and `root_causes` decides which problems explain others.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.cache.indexes import NODE
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import admission, deletions
from holdfast.control.planning.diagnosis import pods as pod_diagnosis
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, join_causes
from holdfast.control.planning.diagnosis.rules import CLUSTER, ProblemRank
from holdfast.control.planning.overview import applications
from holdfast.control.planning.overview.applications import SuspectPods
from holdfast.control.planning.overview.groups import count_groups
from holdfast.control.planning.overview.root_causes import CauseGraph, ProblemKey, RootCause
from holdfast.control.planning.overview.scope import (
    LIMIT_MAX,
    TEXT_MAX,
    HealthState,
    OverviewScope,
    health_of,
    matches,
    rule_failure,
    window,
)
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail, WhyReply
    from holdfast.control.cache import CacheEntry

WHY_BUDGET_S = 0.2
"""How long one reply may spend on `why`. The remaining problems get theirs in the next replies."""
WHY_AGE_S_MAX = 10.0
"""How long the answer of `why` is reused while the problem's object and cause stay the same."""
EXAMINED_MAX = 10_000
"""The most problems in the reply about one resource."""
AFFECTED_MAX = 10
"""The most affected objects that are named for one problem."""

StandIn = Callable[[DiagnosisContext, Key], HealthProblem | None]
"""Returns a problem for an origin that has none, or that the caller may not read."""


class ListedProblem(NamedTuple):
    """A root cause, as a list shows it."""

    rank: ProblemRank
    key: ProblemKey
    summary: str
    problem: HealthProblem
    effects: Sequence[ProblemKey]
    """The problems that it explains."""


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
        found = await find_problems(scope, await applications.examine_pods(scope), reply)
        found = [item for item in found if matches(self._request, item.key.subject)]
        reply.total = len(found)
        shown, versions = window(self._request, found), {}
        for item in shown:
            await scope.slices.pause()
            reply.problems.append(row := _row(scope, item))
            if entry := scope.cache.get(*item.key.subject):
                versions[entry.key] = entry.revision, row.cause
        await self._ask_why(versions, why)
        for item, row in zip(shown, reply.problems, strict=True):
            if answer := self._answers.get(item.key.subject):
                row.why.CopyFrom(answer.reply)
        unknown = (key for key in scope.unmeasured if matches(self._request, key))
        for key in islice(unknown, LIMIT_MAX):
            reply.unknown.append(scope.health(key, HealthState.UNKNOWN, scope.unmeasured[key]))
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


def _row(scope: OverviewScope, listed: ListedProblem) -> wire.ObjectProblem:
    affected, count = affected_by(scope, listed)
    row = wire.ObjectProblem(
        object=scope.health(listed.key.subject, HealthState.DEGRADED, listed.summary),
        cause=cause_of(scope, listed.problem),
        since_time=listed.problem.since,
        problem=_bounded(listed.problem),
        affected=affected,
        affected_count=count,
    )
    if listed.key.subject.resource == CLUSTER:  # There is no object to ask `why` about.
        hints = [*row.problem.steps] or ([row.problem.step] if listed.problem.step else [])
        row.why.troubles.add(sentences=[row.cause], problems=[row.problem], hints=hints)
    return row


def affected_by(scope: OverviewScope, listed: ListedProblem) -> tuple[tuple[str, ...], int]:
    """Return the names of the first few other objects that a problem affects, and their number."""
    keys = sorted({effect.subject for effect in listed.effects} - {listed.key.subject})
    names = (
        scope.name_of(key) + (key.namespace and f" ({key.namespace})")
        for key in keys[:AFFECTED_MAX]
    )
    return tuple(names), len(keys)


async def find_problems(
    scope: OverviewScope,
    groups: dict[Key, SuspectPods],
    reply: wire.ProblemsReply | None = None,
    stand_in: StandIn | None = None,
) -> list[ListedProblem]:
    """Return the root causes in the scope, the most serious first, and add counts to the reply."""
    unwell = dict(_examine_cluster(scope))
    async for entry, diagnosis in _examine_all(scope, groups, reply or wire.ProblemsReply()):
        if diagnosis.shared or diagnosis.unmeasured or diagnosis.lasting():
            unwell[entry.key] = diagnosis
    for key, diagnosis in unwell.items():
        await scope.slices.pause()
        admission.add_origins(scope.caller, key, diagnosis)
        if diagnosis.unmeasured and not diagnosis.lasting():
            scope.unmeasured[key] = diagnosis.unmeasured
    if stand_in is not None:
        origins = {key for item in unwell.values() for p in item.lasting() for key in p.origins}
        for key in sorted(origins.difference(unwell)):
            if problem := stand_in(scope.caller, key):
                unwell[key] = Diagnosis([problem])
    owners = {pod.key: key for key, pods in groups.items() if key in unwell for pod in pods.failing}
    graph, problems = CauseGraph(unwell, owners), []
    for _ in graph.build():
        await scope.slices.pause()
    for problem_key, root in graph.roots.items():
        await scope.slices.pause()
        problems.append(_listed(scope, problem_key, root))
    return sorted(problems, key=lambda item: (item.rank, item.key.subject[1:], item.key.topic))


def _listed(scope: OverviewScope, key: ProblemKey, root: RootCause) -> ListedProblem:
    resource, rank, summary = key.subject.resource, ProblemRank.PARTIAL, root.problem.label
    if resource == CLUSTER:
        rank = ProblemRank.NODE
    elif root.is_shared:
        rank = ProblemRank.TRAFFIC
    elif root.problem.reason != workloads.TERMINATING:
        rank = scope.caller.rules.ranks.get(resource, rank)
        if resource in workloads.OWNERS and (entry := scope.cache.get(*key.subject)):
            _, ready, _ = workloads.pod_counts(entry)
            rank, summary = rank if ready else ProblemRank.OUTAGE, applications.describe(entry)
    return ListedProblem(rank, key, summary, root.problem, root.effects)


def _examine_cluster(scope: OverviewScope) -> Iterator[tuple[Key, Diagnosis]]:
    """Yield the health of the parts of the cluster that are no objects."""
    if not scope.namespace and scope.caller.may("list", "nodes"):
        for rule in scope.caller.rules.cluster_rules:
            try:
                parts = rule(scope.caller)
            except Exception as error:
                parts = {"health": rule_failure(Key(CLUSTER, "", "health"), error)}
            for name, diagnosis in parts.items():
                scope.caller.rules.drop_impossible_steps(scope.caller, diagnosis)
                diagnosis.update(subject=(key := Key(CLUSTER, "", name)))
                yield key, diagnosis


async def _examine_all(
    scope: OverviewScope, groups: dict[Key, SuspectPods], reply: wire.ProblemsReply
) -> AsyncIterator[tuple[CacheEntry, Diagnosis]]:
    """Yield the health of each object that may be listed, and add the counts to the reply."""
    async for node in _examine_nodes(scope, reply):
        yield node
    states = await applications.examine_workloads(scope, groups)
    degraded = [state for state in states if state.health is HealthState.DEGRADED]
    reply.counts.add(group="workloads", total=len(states), healthy=len(states) - len(degraded))
    reply.counts.append(await count_groups(scope, states))
    await _count_pods(scope, sum(len(pods.unready) for pods in groups.values()), reply)
    for state in states:
        if state.health is HealthState.DEGRADED or state.diagnosis.unmeasured:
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
    namespace = scope.cache.get(deletions.NAMESPACES, "", scope.namespace)
    if namespace is not None and not namespace.is_deleting:  # Rules add what concerns its team.
        yield namespace, scope.examine(namespace)
    async for stuck in _examine_deletions(scope):
        yield stuck


async def _examine_deletions(scope: OverviewScope) -> AsyncIterator[tuple[CacheEntry, Diagnosis]]:
    """Yield the objects of any kind whose deletion is stuck."""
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


def cause_of(
    scope: OverviewScope, problem: HealthProblem, redact: Callable[[str], str] = str
) -> str:
    """Return the cause of a problem, followed by that of the failed pod that shows it."""
    pod, text = problem.pod, problem.headline or problem.cause
    if pod is not None and pod.key != problem.subject and readiness.pod_finished(pod.message):
        text = join_causes([problem, *scope.examine(pod).problems[:1]])
    return " ".join(redact(text).split())[:TEXT_MAX]
