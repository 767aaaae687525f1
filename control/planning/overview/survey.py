"""Tells the alerts which problems exist, and which are over.

A survey has the root causes that `why -A` lists, except for those that are quiet, that planned
maintenance causes, or that still recover from another problem. The last two kinds are not resolved
either, so that an alert which was sent earlier stays open.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import nodes
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from holdfast.control.planning.diagnosis.result import DiagnosisHint, HealthProblem, ProblemState
from holdfast.control.planning.diagnosis.rules import CLUSTER
from holdfast.control.planning.overview import applications, problems
from holdfast.control.planning.overview.problems import ListedProblem
from holdfast.control.planning.overview.root_causes import ProblemKey
from holdfast.control.planning.overview.scope import OverviewScope
from holdfast.control.planning.rule_loader import preload_rules
from holdfast.control.registry import pod_secrets
from holdfast.system.text.redaction import Redactor

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.planning.planner import Planner
    from holdfast.control.store.commands import Key

PROBLEMS_MAX = 1000
WARM_UP_S = 30.0
"""How long a new leader needs to hear from the nodes and the gateways."""
AFTERMATH_S = 420.0
"""How long an object may take to recover once the cause of its problem is gone.

It covers the longest restart back-off, and the time for which the container must then run.
"""


@dataclass(frozen=True, slots=True)
class LastingProblem:
    """One root cause."""

    key: str
    """It stays the same while pods are replaced and reasons alternate."""
    subject: Key
    kind: str
    object_name: str
    """As in "deployment/web"."""
    reason: str
    summary: str
    """The object's state in a few words."""
    cause: str
    step: DiagnosisHint
    since: float
    """When it began or, if no status says so, when this leader first saw it. In Unix seconds."""
    affected: tuple[str, ...] = ()
    """The first few other objects whose problems it explains."""
    affected_count: int = 0
    steps: tuple[RecoveryStep, ...] = ()
    """The ways to end it, the safest first. If there are any, `step` shows the first."""


@dataclass(frozen=True, slots=True)
class ProblemSurvey:
    """The lasting problems of the cluster or of one namespace."""

    problems: list[LastingProblem]
    """The most serious one comes first."""
    is_complete: bool = True
    """False if problems may be missing, because the leader is new or there are too many."""
    unsettled: Collection[str] = ()
    """The keys of the problems that are not listed, but may still exist."""
    _listed: set[str] = field(default_factory=set, init=False)

    def __post_init__(self) -> None:
        self._listed.update(problem.key for problem in self.problems)

    def is_resolved(self, key: str) -> bool:
        """Return whether a problem is known to be over."""
        return self.is_complete and key not in self._listed and key not in self.unsettled


class ProblemSurveyor:
    """Takes the surveys of one leader term. Take those of one namespace one at a time."""

    def __init__(self, cache: Cache, planner: Planner, clock: Callable[[], float]) -> None:
        """`clock` returns Unix seconds."""
        self._cache = cache
        self._planner = planner
        self._clock = clock
        self._started_at = clock()
        # Both are by namespace, and hold only the problems of its last survey.
        self._began_at: dict[str, dict[str, float]] = {}
        self._explained_at: dict[str, dict[ProblemKey, float]] = {}

    async def survey(self, namespace: str = "") -> ProblemSurvey:
        """Return the problems of the cluster, or those that the readers of a namespace may see."""
        await preload_rules()
        now, tracker = self._clock(), self._planner.suspects
        permits = partial(_permit_namespace, namespace) if namespace else permit_all
        context = DiagnosisContext(self._cache, now, permits)
        context.live = self._planner.live_data()
        scope = OverviewScope(self._cache, tracker, context, namespace)
        with tracker.watch(namespace):
            groups = await applications.examine_pods(scope)
            roots = await problems.find_problems(scope, groups, stand_in=_stand_in)
        roots = [root for root in roots if not root.problem.is_quiet]
        effects = {key for root in roots for key in root.effects}
        unsettled = effects | {root.key for root in roots} | {*map(ProblemKey, scope.unmeasured)}
        for key, pods in groups.items():
            await scope.slices.pause()
            if _is_starting(key, pods):
                unsettled.add(ProblemKey(key))
        earlier = self._explained_at.get(namespace, {})
        explained = self._explained_at[namespace] = {
            key: at for key, at in earlier.items() if key in unsettled and now < at + AFTERMATH_S
        } | {key: now for key in effects if not key.topic}
        due = [r for r in roots if r.key not in explained and not _is_planned(context, r.key)]
        began_at, listed = self._began_at.get(namespace, {}), []
        for root in due[:PROBLEMS_MAX]:
            await scope.slices.pause()
            since = began_at.get(str(root.key)) or root.problem.since or now
            listed.append(_describe(scope, root, since, _redactor(self._cache, root.problem)))
        self._began_at[namespace] = {problem.key: problem.since for problem in listed}
        is_complete = len(due) <= PROBLEMS_MAX and abs(now - self._started_at) >= WARM_UP_S
        return ProblemSurvey(listed, is_complete, {str(key) for key in unsettled})


def _permit_namespace(own: str, verb: str, resource: str, namespace: str, name: str) -> bool:
    is_view = verb in ("get", "list") and resource != "secrets"
    return is_view and own == (name if resource == "namespaces" else namespace)


def _is_planned(context: DiagnosisContext, key: ProblemKey) -> bool:
    return key.subject.resource == "nodes" and nodes.is_in_maintenance(context, key.subject.name)


def _stand_in(context: DiagnosisContext, key: Key) -> HealthProblem | None:
    """Return what a team's own pods disclose about an origin, such as a node that takes no pods."""
    if describe := context.rules.stand_ins.get(key):
        return describe(context)
    if key not in context.once(nodes.absent_nodes):
        return None
    step = DiagnosisHint("ask an administrator to bring the node back")
    cause = "it is not ready to run pods"
    return HealthProblem("NodeNotReady", cause, ProblemState.LASTING, step=step, label="NotReady")


def _is_starting(key: Key, pods: applications.SuspectPods) -> bool:
    """Return whether a workload has new pods, which may yet fail as those before them did."""
    return key.resource != workloads.CRON_JOBS and any(
        not pod.is_deleting
        and pod.message.status.phase != "Failed"
        and not pod.message.spec.schedulingGates
        for pod in pods.unready
    )


def _redactor(cache: Cache, problem: HealthProblem) -> Redactor:
    """Return the redactor for a problem's cause, which alerts take out of the cluster."""
    if problem.pod is None:
        return Redactor()
    pod = problem.pod.message
    redactor = pod_secrets.redactor_for(pod, cache)
    for container in (*pod.spec.initContainers, *pod.spec.containers):
        for variable in container.env:
            redactor.learn_variable(variable.name, variable.value)
    return redactor


def _describe(
    scope: OverviewScope, root: ListedProblem, since: float, redactor: Redactor
) -> LastingProblem:
    subject = root.key.subject
    affected, count = problems.affected_by(scope, root)
    return LastingProblem(
        key=str(root.key),
        subject=subject,
        kind=scope.kind_of(subject),
        object_name=scope.name_of(subject),
        reason=root.problem.reason,
        # A list shows the schedule of a CronJob, which says nothing in a message.
        summary=root.problem.label if subject.resource == workloads.CRON_JOBS else root.summary,
        cause=problems.cause_of(scope, root.problem, redactor.redact_text),
        step=root.problem.step or _default_step(scope, root),
        since=since,
        affected=affected,
        affected_count=count,
        steps=root.problem.steps,
    )


def _default_step(scope: OverviewScope, root: ListedProblem) -> DiagnosisHint:
    """Propose the log that `why` would show, or else `why` itself, which tests scheduling fixes."""
    subject, pod = root.key.subject, root.problem.pod
    if pod and (log := next(iter(scope.examine(pod).logs), None)):
        command = f"holdfast logs {log.pod} -c {log.container} -n {log.namespace}"
        command += " --previous" if log.previous else ""
        return DiagnosisHint(f"read the log of container {log.container}", command)
    target = "-A" if subject.resource == CLUSTER else scope.name_of(subject)
    target += f" -n {subject.namespace}" if subject.namespace else ""
    return DiagnosisHint("see the details, and what would help", f"holdfast why {target}")
