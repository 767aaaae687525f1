"""Finds the recent changes that probably caused the problems that `holdfast why` has diagnosed.

A change is named only if it concerns the problem and fits its timing, because a wrong suspect is
worse than none. There are four cases:

- A pod has never worked. The suspects are its workload's template and what the pod reads, unless a
  pod that started with the same template and configuration is ready.
- A pod worked and then failed. The suspects are the files that it mounts.
- A pod finds no node. The suspects are its constraints, the number of replicas, and the nodes.
- The diagnosis names a setting or another object, such as a quota. The suspect is its last change.

Kubernetes' timestamps have whole seconds, so a time derived from one is rounded up.

A pod that has never worked is explained by a change of its template in the 2 minutes before its
creation, or of what it reads in the hour before. For a pod that failed later, the files must have
changed in the 5 minutes before. An automatic rollback is explained by the change that started the
rollout, and a missing object by its deletion.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import kinds
from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.api.objects import (
    conditions,
    configuration,
    readiness,
    references,
    rollouts,
    terminations,
)
from holdfast.api.objects.pods import sources
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.features.changes import backlog, reader, rows
from holdfast.control.planning import snippets, workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.rpc.v1.changes_pb2 import FieldChange, ObjectChange
    from holdfast.control.cache import CacheEntry

PROMPT_S = 120.0
"""How soon a controller's reaction follows a change, including a wait for old pods to stop."""
RELOAD_S = 300.0
"""How soon a running pod fails after a change to a file that it mounts."""
LATENT_S = 3600.0
"""How long a change may wait for the next pod to start, and still be blamed."""
CAUSES_MAX = 3
CHANGES_MAX = 200
ROWS_MAX = 200
PODS_MAX = 500
"""The most pods of one owner or namespace that are examined."""

_BACKOFF_S, _JOB_BACKOFF_S = (1, 60), (10, 300)
"""The first and the longest delay before a crashed container is restarted."""
_RESTARTS_MAX = 2000
_TEMPLATE = re.compile(r"spec\.(jobTemplate\.spec\.)?template\.")
_RESTART = "/restartedAt"
_PLACEMENT = re.compile(
    r"\.(nodeSelector|affinity|tolerations|topologySpread|priorityClass|schedul|runtimeClass"
    r"|hostPort|persistentVolumeClaim|resources\.)"
)
_PULL = re.compile(r"\.image$|\.imagePull")
_RUNTIME = re.compile(
    r"\.spec\.(?!nodeSelector|affinity|tolerations|topologySpread|priorityClass|terminationGrace)"
    r"(?!.*\.resources\.requests)"
)
_RESOURCES = re.compile(r"\.resources\.")
_SETTINGS = {
    "ScaledToZero": "spec.replicas",
    "Paused": "spec.paused",
    "Suspended": "spec.suspend",
    "Cordoned": "spec.unschedulable",
}
"""The reason of a problem, and the field of the object that decides it."""
_SERVICE_SETTINGS = {
    "spec.selector.": ("SelectorMatchesNothing", "NoEndpoints", "NoReadyPods", "SomePodsNotReady"),
    "spec.ports": ("TargetPortNotFound", "TargetPortNotDeclared", "RequestsFail"),
}
"""The fields of a Service, and the reasons of the problems that they can cause."""
_NO_GUARDS = ("nodes", "namespaces", "pods", claims.CLAIMS, *workloads.OWNERS)


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.cause_finders.append(add_chain)


class _Suspect(NamedTuple):
    change: ObjectChange
    fields: Sequence[FieldChange] = ()
    """The changed fields that concern the problem."""


class _Chain(NamedTuple):
    suspects: Sequence[_Suspect] = ()
    effects: Sequence[wire.CauseStep] = ()


async def add_chain(context: DiagnosisContext, subject: CacheEntry, reply: wire.WhyReply) -> None:
    """Fill in `reply.chain` from the reply's troubles, with changes that the caller may read."""
    for trouble in reply.troubles:
        pod = _sample_pod(context, subject, trouble)
        if trouble.pods and pod is None:
            continue
        workload = (
            _object_of(context, subject, trouble) if pod is None else _workload_of(context, pod)
        )
        if workload is None:
            continue
        changes = await _read_changes(context, workload, pod, trouble)
        if pod is None:
            chain = _explain_object(context, workload, trouble, changes)
        else:
            chain = _explain_pod(context, workload, pod, trouble, changes)
        if chain.suspects:
            suspects = sorted(chain.suspects, key=lambda suspect: suspect.change.time)[-CAUSES_MAX:]
            for suspect in suspects:
                reply.chain.add(text=_clause(suspect), time=suspect.change.time)
            for effect in chain.effects:
                reply.chain.add(text=effect.text, time=max(effect.time, reply.chain[-1].time))
            return


def _sample_pod(
    context: DiagnosisContext, subject: CacheEntry, trouble: wire.Trouble
) -> CacheEntry | None:
    """Return the oldest of the pods that a trouble names, or None."""
    names = (name.rpartition("/") for name in trouble.pods)
    pods = (context.get("pods", scope or subject.key.namespace, name) for scope, _, name in names)
    return min(filter(None, pods), key=_created_at, default=None)


def _object_of(
    context: DiagnosisContext, subject: CacheEntry, trouble: wire.Trouble
) -> CacheEntry | None:
    """Return the object that has a trouble."""
    if not trouble.problems:
        return subject
    key = trouble.problems[0].object
    return context.get(key.resource, key.namespace, key.name)


def _has_reason(trouble: wire.Trouble, *reasons: str) -> bool:
    return any(problem.reason in reasons for problem in trouble.problems)


def _guards_of(trouble: wire.Trouble) -> list[wire.ProblemObject]:
    """Return the quotas and policies among the origins of a trouble."""
    origins = (origin for problem in trouble.problems for origin in problem.origins)
    return [origin for origin in origins if origin.resource not in _NO_GUARDS]


def _names(trouble: wire.Trouble, name: str) -> bool:
    """Return whether a trouble has a name in it. A missing object's is only in an error's text."""
    return any(name in sentence for sentence in trouble.sentences)


def _workload_of(context: DiagnosisContext, pod: CacheEntry) -> CacheEntry:
    """Return the pod's topmost owner that the caller may read, or the pod itself."""
    owner = snippets.top_owner(context, pod.message)
    if owner.kind.resource not in references.POD_SOURCES:
        return pod
    return context.get(owner.kind.resource, pod.key.namespace, owner.name) or pod


async def _read_changes(
    context: DiagnosisContext, workload: CacheEntry, pod: CacheEntry | None, trouble: wire.Trouble
) -> list[ObjectChange]:
    """Return the changes to the objects that a trouble may concern, the newest first."""

    objects = {(workload.key.resource, workload.key.name), *reader.used_objects(workload)}
    guards = _guards_of(trouble)
    objects |= {(guard.resource, guard.name) for guard in guards if guard.namespace}
    scopes = {workload.key.namespace or rows.CLUSTER_SCOPE: objects}
    cluster_objects = {(guard.resource, guard.name) for guard in guards if not guard.namespace}
    if pod is not None:
        cluster_objects |= {("nodes", name) for item in trouble.obstacles for name in item.names}
    if cluster_objects:
        scopes.setdefault(rows.CLUSTER_SCOPE, set()).update(cluster_objects)
    changes: list[ObjectChange] = []
    for scope, names in scopes.items():
        query = reader.ChangeQuery(scope, 0.0, CHANGES_MAX, names, rows_max=ROWS_MAX)
        changes += (await reader.read(context.cluster, query, context.may_read)).changes
    return sorted(changes, key=lambda change: -change.time)


def _explain_object(
    context: DiagnosisContext,
    subject: CacheEntry,
    trouble: wire.Trouble,
    changes: Sequence[ObjectChange],
) -> _Chain:
    """Explain a problem that the object itself has."""
    own = _changes_of(subject, changes)
    status_conditions = getattr(getattr(subject.message, "status", None), "conditions", ())
    if subject.key.resource in configuration.WORKLOADS and conditions.is_true(
        status_conditions, rollouts.ROLLED_BACK
    ):
        return _explain_rollback(subject, changes)
    if _has_reason(trouble, *workloads.REJECTIONS):
        failure = conditions.condition(status_conditions, "ReplicaFailure")
        onset = failure.lastTransitionTime.seconds + 1 if failure else context.now
        is_quota = _has_reason(trouble, workloads.QUOTA_EXCEEDED)
        suspects = [
            *_guards(changes, trouble, onset),
            *_deleted(context, subject, changes, trouble),
        ]
        recent = _between(own, onset - PROMPT_S, onset)
        suspects += _last(recent, _in_template(_RESOURCES if is_quota else _RUNTIME))
        suspects += _last(recent, _adds_replicas) if is_quota else ()
        return _Chain(_with_last(suspects))
    suspects = [
        *_guards(changes, trouble, context.now),
        *_deleted(context, subject, changes, trouble),
    ]
    for reason, path in _SETTINGS.items():
        suspects += _last(own, _under(path)) if _has_reason(trouble, reason) else ()
    if subject.key.resource == "services":
        suspects += _service_changes(context, subject.message, own, trouble)
    return _Chain(suspects)


def _service_changes(
    context: DiagnosisContext,
    service: core.Service,
    changes: Sequence[ObjectChange],
    trouble: wire.Trouble,
) -> Iterator[_Suspect]:
    """Yield the last change to a Service's selector or ports, if it cut off existing pods."""
    pods = context.list("pods", service.metadata.namespace)[:PODS_MAX]
    for path, reasons in _SERVICE_SETTINGS.items():
        if not _has_reason(trouble, *reasons):
            continue
        for suspect in _last(changes, _under(path)):
            selector = dict(service.spec.selector)
            if path == "spec.selector.":
                for field in suspect.fields:
                    selector.pop(field.path.removeprefix(path), None)
                    if field.HasField("before"):
                        selector[field.path.removeprefix(path)] = field.before
            if selector and any(
                _created_at(pod) <= suspect.change.time and references.selects(selector, pod.labels)
                for pod in pods
            ):
                yield suspect


def _explain_rollback(workload: CacheEntry, changes: Sequence[ObjectChange]) -> _Chain:
    condition = conditions.condition(workload.message.status.conditions, rollouts.ROLLED_BACK)
    onset = condition.lastTransitionTime.seconds + 1
    earlier = _between(changes, onset - LATENT_S, onset)
    suspects = _last(_changes_of(workload, earlier), _in_template(_TEMPLATE))
    suspects += _source_changes(workload, earlier, _rolling_sources(workload))
    text = f"the rollout of {_name(workload)} failed, and was rolled back automatically"
    return _Chain(_with_last(suspects), [wire.CauseStep(text=text, time=onset - 1)])


def _explain_pod(
    context: DiagnosisContext,
    workload: CacheEntry,
    pod: CacheEntry,
    trouble: wire.Trouble,
    changes: Sequence[ObjectChange],
) -> _Chain:

    node = context.cluster.get("nodes", "", pod.message.spec.nodeName)
    is_disrupted = pod.message.metadata.HasField("deletionTimestamp") or pod.message.status.reason
    if is_disrupted or (node is not None and not readiness.node_ready(node.message)):
        return _Chain()
    if missing := [*_deleted(context, workload, changes, trouble)]:
        return _Chain(missing)
    owned = context.by_index("pods", "owner", pod.owner) if pod.owner else [pod]
    siblings = [entry for entry in owned[:PODS_MAX] if _hash(entry) == _hash(pod)] or [pod]
    ready = [entry for entry in siblings if _works(entry.message, context.now)]
    if any(entry.key == pod.key for entry in ready):
        return _Chain()
    if not pod.message.spec.nodeName:
        return _explain_pending(workload, pod, trouble, changes, has_ready_sibling=bool(ready))
    onset = _failed_at(pod.message, context.now)
    if onset is not None:
        earlier = _between(changes, onset - RELOAD_S, onset)
        mounted = _mounted_sources(workload) - _rolling_sources(workload)
        return _Chain(
            [*_source_changes(workload, earlier, mounted), *_guards(earlier, trouble, onset)]
        )
    born = min(_created_at(entry) for entry in [pod, *siblings] if entry not in ready) + 1
    earlier = _between(changes, max(born - LATENT_S, _created_at(workload)), born)
    recent = _between(_changes_of(workload, earlier), born - PROMPT_S, born)
    is_pull = _has_reason(trouble, "ImagePullFailed")
    suspects = [] if ready else _last(recent, _in_template(_PULL if is_pull else _RUNTIME))
    proven_until = max(map(_created_at, ready), default=0.0)
    used = _pull_secrets(workload) if is_pull else set(_used_keys(workload))
    suspects += _source_changes(workload, _between(earlier, proven_until + 1, born), used)
    suspects = _with_last([*suspects, *_guards(changes, trouble, born)])
    return _Chain(suspects, _start_effects(workload, pod, suspects, recent, born - 1))


def _explain_pending(
    workload: CacheEntry,
    pod: CacheEntry,
    trouble: wire.Trouble,
    changes: Sequence[ObjectChange],
    *,
    has_ready_sibling: bool,
) -> _Chain:
    """Explain why a pod finds no node."""
    if not trouble.obstacles:
        return _Chain()
    born = _created_at(pod) + 1
    recent = _between(_changes_of(workload, changes), born - PROMPT_S, born)
    suspects = [] if has_ready_sibling else _last(recent, _in_template(_PLACEMENT))
    if any(obstacle.code == "InsufficientResource" for obstacle in trouble.obstacles):
        suspects += _last(recent, _adds_replicas)
    for obstacle in trouble.obstacles:
        for name in obstacle.names:
            of_node = [
                change
                for change in _between(changes, born - LATENT_S, born)
                if (change.resource, change.name) == ("nodes", name)
            ]
            suspects += _last(of_node, _makes_obstacle(obstacle, pod.message))
    return _Chain(suspects)


def _makes_obstacle(obstacle: wire.Obstacle, pod: core.Pod) -> Callable[[FieldChange], bool]:
    """Return a test for the changes to a node that give the scheduler this reason to reject it."""

    def concerns(field: FieldChange) -> bool:
        if field.path == "spec.unschedulable":
            return obstacle.code == "Cordoned" and field.after == "true"
        if field.path == "spec.taints":
            before, after = (re.split("[=:, ]", text) for text in (field.before, field.after))
            return bool(obstacle.taint) and obstacle.taint in set(after) - set(before)
        wanted = pod.spec.nodeSelector.get(field.path.removeprefix("metadata.labels."))
        return (
            obstacle.code == "NodeSelectorMismatch"
            and field.HasField("before")
            and field.before == wanted
        )

    return concerns


def _start_effects(
    workload: CacheEntry,
    pod: CacheEntry,
    suspects: Sequence[_Suspect],
    own_changes: Sequence[ObjectChange],
    born: float,
) -> list[wire.CauseStep]:
    """Return the steps between the suspects and the start of a pod that has never worked."""
    changed = {(suspect.change.resource, suspect.change.name) for suspect in suspects}
    restarts = _last(own_changes, lambda field: field.path.endswith(_RESTART))
    steps = [
        wire.CauseStep(text=f"{_actor(change)} restarted {_name(workload)}", time=change.time)
        for change, _ in restarts
        if all(suspect.change.time < change.time for suspect in suspects)
    ]
    causes_rollout = {(workload.key.resource, workload.key.name), *_rolling_sources(workload)}
    if workload.key.resource in configuration.WORKLOADS and (steps or changed & causes_rollout):
        return [*steps, wire.CauseStep(text=f"a rollout of {_name(workload)} began", time=born)]
    if workload is pod and (workload.key.resource, workload.key.name) in changed:
        return []
    return [wire.CauseStep(text=f"pod {pod.key.name} was created", time=born)]


def _works(pod: core.Pod, now: float) -> bool:
    """Return whether a pod is ready, and not merely between two crashes."""
    return readiness.pod_ready(pod) and all(
        not status.restartCount
        or terminations.restarted_without_fault(pod, status)
        or now - status.state.running.startedAt.seconds > RELOAD_S
        for status in pod.status.containerStatuses
    )


def _failed_at(pod: core.Pod, now: float) -> float | None:
    """Return when a pod that once worked began to fail, or None if it has never worked.

    A crashing container is ready for a moment after each restart, so its first failure is estimated
    from the number of restarts and the node agent's default back-off.
    """
    created = pod.metadata.creationTimestamp.seconds
    statuses = (
        item
        for item in pod.status.containerStatuses
        if not terminations.was_stopped(item.lastState.terminated)
    )
    status = max(statuses, key=lambda item: item.restartCount, default=None)
    if status is not None and (status.restartCount or status.state.HasField("terminated")):
        state = status.state if status.state.HasField("terminated") else status.lastState
        run = state.terminated
        run_s = min(max(0, run.finishedAt.seconds - run.startedAt.seconds), RELOAD_S)
        is_job = any(owner.kind == "Job" for owner in pod.metadata.ownerReferences)
        first_s, max_s = _JOB_BACKOFF_S if is_job else _BACKOFF_S
        restarts = range(min(status.restartCount, _RESTARTS_MAX))
        delays = [0, *(min(first_s << min(restart, 9), max_s) for restart in restarts)]
        if now - created <= PROMPT_S + sum(delays) + len(delays) * run_s and run_s < RELOAD_S:
            return None
        return float(run.finishedAt.seconds + 1 - sum(delays[:-1]))
    ready = conditions.condition(pod.status.conditions, "Ready")
    started = (item.state.running.startedAt.seconds for item in pod.status.containerStatuses)
    started_at = max(started, default=0)
    if ready is None or not started_at or ready.lastTransitionTime.seconds <= started_at:
        return None
    return float(ready.lastTransitionTime.seconds + 1)


def _source_changes(
    workload: CacheEntry, changes: Sequence[ObjectChange], names: set[reader.ObjectName]
) -> list[_Suspect]:
    """Return the last change to the keys that a workload reads of each ConfigMap or Secret."""
    suspects: list[_Suspect] = []
    used_keys = _used_keys(workload)
    for source in sorted(names):
        keys = used_keys.get(source)

        def is_read(field: FieldChange, keys: frozenset[str] | None = keys) -> bool:
            section, _, key = field.path.partition(".")
            return section in ("data", "binaryData") and (keys is None or key in keys)

        suspects += _last([c for c in changes if (c.resource, c.name) == source], is_read)
    return suspects


def _guards(
    changes: Sequence[ObjectChange], trouble: wire.Trouble, onset: float
) -> Iterator[_Suspect]:
    """Yield the last change before `onset` of each quota or policy that a diagnosis names."""
    guards = {(guard.resource, guard.name) for guard in _guards_of(trouble)}
    for change in _between(changes, onset - LATENT_S, onset):
        if (change.resource, change.name) not in guards or change.action == backlog.DELETED:
            continue
        fields = [field for field in change.fields if field.path.startswith("spec.")]
        if change.resource == "resourcequotas":
            fields = [
                field for field in fields if _names(trouble, field.path.removeprefix("spec.hard."))
            ]
        if fields or change.action == backlog.CREATED:
            guards.remove((change.resource, change.name))
            yield _Suspect(change, fields)


def _deleted(
    context: DiagnosisContext,
    user: CacheEntry,
    changes: Sequence[ObjectChange],
    trouble: wire.Trouble,
) -> Iterator[_Suspect]:
    """Yield the deletion of each object that `user` needs and that the diagnosis misses."""
    for resource, name in sorted(reader.used_objects(user)):
        last = next((c for c in changes if (c.resource, c.name) == (resource, name)), None)
        if last is None or last.action != backlog.DELETED or not _names(trouble, name):
            continue
        if context.is_missing(resource, last.namespace, name):
            yield _Suspect(last)


def _last(
    changes: Sequence[ObjectChange], concerns: Callable[[FieldChange], bool]
) -> list[_Suspect]:
    """Return the newest change that has a field of concern, as a list of at most one."""
    for change in changes:
        if fields := [field for field in change.fields if concerns(field)]:
            return [_Suspect(change, fields)]
    return []


def _with_last(suspects: Sequence[_Suspect]) -> list[_Suspect]:
    """Keep the newest suspect and those just before it. The earlier ones did no visible harm."""
    newest = max((suspect.change.time for suspect in suspects), default=0.0)
    return [suspect for suspect in suspects if suspect.change.time >= newest - PROMPT_S]


def _between(changes: Sequence[ObjectChange], start: float, end: float) -> list[ObjectChange]:
    return [change for change in changes if start <= change.time <= end]


def _changes_of(entry: CacheEntry, changes: Sequence[ObjectChange]) -> list[ObjectChange]:
    """Return the changes of an object, without those of an earlier one with its name."""
    own = []
    for change in changes:
        if (change.resource, change.name) == (entry.key.resource, entry.key.name):
            if change.action == backlog.CREATED:
                break
            own.append(change)
    return own


def _under(path: str) -> Callable[[FieldChange], bool]:
    return lambda field: field.path.startswith(path)


def _in_template(pattern: re.Pattern[str]) -> Callable[[FieldChange], bool]:
    return lambda field: bool(_TEMPLATE.match(field.path) and pattern.search(field.path))


def _adds_replicas(field: FieldChange) -> bool:
    is_count = field.path == "spec.replicas" and field.after.isdecimal()
    return is_count and int(field.after) > int(field.before or 0)


def _template(workload: CacheEntry) -> Any:
    return references.pod_of(workload.key.resource, workload.message)


def _used_keys(workload: CacheEntry) -> dict[reader.ObjectName, frozenset[str] | None]:
    return configuration.used_keys(_template(workload))


def _rolling_sources(workload: CacheEntry) -> set[reader.ObjectName]:
    """Return the ConfigMaps and Secrets whose change starts a rollout of the workload."""
    bindings = configuration.record_of(workload.message).bindings
    return {(binding.resource, binding.source) for binding in bindings}


def _mounted_sources(workload: CacheEntry) -> set[reader.ObjectName]:
    spec = _template(workload).spec
    only_volumes = type(spec)(volumes=spec.volumes)
    return {(use.resource, use.name) for use in sources.source_uses(only_volumes)}


def _pull_secrets(workload: CacheEntry) -> set[reader.ObjectName]:
    return {(sources.SECRETS, secret.name) for secret in _template(workload).spec.imagePullSecrets}


def _hash(pod: CacheEntry) -> str:
    """Return what distinguishes the revisions of a StatefulSet's or DaemonSet's pods."""
    return str(pod.message.metadata.labels.get("controller-revision-hash", ""))


def _created_at(entry: CacheEntry) -> float:
    return float(entry.message.metadata.creationTimestamp.seconds)


def _name(workload: CacheEntry) -> str:
    return f"{kinds.by_resource(workload.key.resource).kind} {workload.key.name}"


def _actor(change: ObjectChange) -> str:
    user = change.user.removeprefix(CONTROLLER_PREFIX) if not change.impersonator else change.user
    return f"{change.impersonator} (as {user})" if change.impersonator else user


def _clause(suspect: _Suspect) -> str:
    """Return a clause such as "dev changed data.MODE of ConfigMap settings"."""
    change, fields = suspect
    target = f"{change.kind} {change.name}"
    if not fields:
        return f"{_actor(change)} {change.action} {target}"
    paths = format_names(re.sub(r"^spec\..*?template\.(spec\.)?", "", f.path) for f in fields)
    text = f"{_actor(change)} changed {paths} of {target}"
    field = fields[0]
    is_short = all(0 < len(v) <= 60 and v.isprintable() for v in (field.before, field.after))
    return f"{text} from {field.before} to {field.after}" if is_short and not fields[1:] else text
