"""Turns the record of a change into the spans of a waterfall.

Every span lies between two measured times. The spans of a pod that has not finished end with the
step that it is in, which carries the reason.

- The API write runs from before admission until the commit.
- A Deployment's step runs from the change, its previous step or a pod becoming available, until a
  ReplicaSet is created or scaled.
- Another controller's step runs from the change until the pod is created. For a StatefulSet,
  DaemonSet or Job, it can also begin when an earlier pod becomes ready.
- Gates last from the pod's creation until the last is removed, and the scheduler's step from then
  until the binding.
- A node's step runs from its first attempt until its first success.
- An init container and Ready end when the leader learns of the success or the readiness.
- A pod without a Service ends before the step EndpointSlice.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from holdfast.api.features.tracing.otlp_spans import ExportedSpan
from holdfast.api.objects import dependencies
from holdfast.api.rpc.v1.sessions_pb2 import PodStep
from holdfast.api.rpc.v1.traces_pb2 import ChangeTrace
from holdfast.control.features.tracing.records import (
    DEPLOYMENTS,
    KINDS,
    PODS,
    PodRecord,
    TraceRecord,
)
from holdfast.system.text.redaction import redact_credentials

API_WRITE = "API write"
IMPERCEPTIBLE_S = 0.001
"""A shorter wait for NetworkPolicy is left out: every pod has one, even without policies."""
NAMED_PROXIES_MAX = 3
_STEP_NAMES: dict[int, str] = {
    PodStep.VOLUMES: "Volumes",
    PodStep.SANDBOX: "Sandbox",
    PodStep.POLICIES: "NetworkPolicy",
    PodStep.PULL: "Pull",
    PodStep.CONTAINER: "Container",
}

LaggingProxies = Callable[[int], Sequence[str]]
"""Returns the proxies that have not applied an EndpointSlice revision."""


class TraceScope(NamedTuple):
    """The parts of a change that a reader sees."""

    pods: Sequence[PodRecord]
    subject: str = ""
    """What the first span concerns if the reader may not see the workload."""
    has_workload: bool = True
    has_replica_sets: bool = True
    has_events: bool = False
    """Whether to include a probe's output, which only Events show and which may be anything."""


@dataclass(slots=True)
class _Step:
    name: str
    object: str
    started_at: float
    ended_at: float
    """0 if the step has not ended."""
    detail: str = ""
    error: str = ""
    attributes: dict[str, str] = field(default_factory=dict)
    children: list[_Step] = field(default_factory=list)
    abandoned_at: float = 0.0
    """When the leader stopped following a step that had not ended."""


def build_trace(
    change: TraceRecord, scope: TraceScope, lagging: LaggingProxies, now: float
) -> ChangeTrace:
    """Return the trace of a change."""
    pods = [_pod_step(change, pod, scope, lagging) for pod in scope.pods]
    if scope.has_workload:
        root = _change_step(change, pods, scope)
    else:
        root = _group("Start", scope.subject, pods, pods[0].started_at if pods else now)
    omitted_pods = change.omitted_pods + len(change.pods) - len(pods)
    trace = ChangeTrace(
        trace_id=change.parent.trace_id if change.parent else f"{change.seed:032x}",
        start_time=root.started_at,
        omitted_pods=omitted_pods if scope.has_workload else 0,
    )

    def add(step: _Step, parent_id: str) -> None:
        identity = f"{change.seed} {parent_id} {step.name} {step.object} {step.started_at}"
        span_id = hashlib.blake2b(identity.encode(), digest_size=8).hexdigest()
        ended_at = step.ended_at or step.abandoned_at or now
        is_abandoned = not step.ended_at and bool(step.abandoned_at)
        attributes = step.attributes | {"holdfast.detail": step.detail}
        trace.spans.add(
            span_id=span_id,
            parent_id=parent_id,
            name=step.name,
            object=step.object,
            start_ms=round((step.started_at - root.started_at) * 1000, 3),
            duration_ms=round(max(ended_at - step.started_at, 0) * 1000, 3),
            error=step.error or ("did not finish" if is_abandoned else ""),
            unfinished=not step.ended_at and not is_abandoned,
            attributes={key: value for key, value in attributes.items() if value},
        )
        for child in sorted(step.children, key=lambda child: child.started_at):
            add(child, span_id)

    add(root, "")
    return trace


def exported_spans(change: TraceRecord, trace: ChangeTrace) -> Iterator[ExportedSpan]:
    """Yield the spans of a closed change for a collector, below the caller's span if it has one."""
    for span in trace.spans:
        kind, _, name = span.object.partition("/")
        attributes = {"k8s.namespace.name": change.key.namespace, f"k8s.{kind}.name": name}
        yield ExportedSpan(
            trace.trace_id,
            span.span_id,
            span.parent_id or (change.parent.span_id if change.parent else ""),
            span.name,
            round(trace.start_time * 1e6 + span.start_ms * 1000),
            round(span.duration_ms * 1000),
            attributes | {key: redact_credentials(text) for key, text in span.attributes.items()},
            redact_credentials(span.error),
            is_server=span.name == API_WRITE,
        )


def _change_step(change: TraceRecord, pods: list[_Step], scope: TraceScope) -> _Step:
    resource, committed_at = change.key.resource, change.committed_at
    kind = KINDS[resource]
    subject, controller = f"{kind.lower()}/{change.key.name}", f"{kind} controller"
    steps = []
    if change.requested_at:
        write = _Step(API_WRITE, subject, change.requested_at, committed_at, f"by {change.user}")
        write.attributes["user.name"] = change.user
        steps.append(write)
    for replica_set, replicas, started_at, ended_at in change.scalings:
        step = _Step(controller, subject, started_at, ended_at)
        if scope.has_replica_sets:
            step.object, step.detail = f"replicaset/{replica_set}", f"{replica_set} to {replicas}"
        steps.append(step)
    has_acted = change.scalings or change.pods or change.omitted_pods
    if resource != PODS and not has_acted and (change.observed_at or not change.settled_at):
        steps.append(_Step(controller, subject, committed_at, change.observed_at))
    steps += pods
    if change.error and scope.has_replica_sets:
        creator = "ReplicaSet controller" if resource == DEPLOYMENTS else controller
        since = change.scalings[-1].ended_at if change.scalings else committed_at
        steps.append(_Step(creator, subject, since, 0.0, error=change.error))
    for step in steps:
        step.abandoned_at = step.abandoned_at or change.closed_at
    if change.error and steps:
        steps[-1].abandoned_at = change.settled_at or steps[-1].abandoned_at
    root = _group(f"{change.action.capitalize()} {kind}", subject, steps, committed_at)
    if not change.settled_at:
        root.ended_at, root.abandoned_at = 0.0, change.closed_at
    if resource == PODS and pods:  # One level is enough for the one pod.
        root.children = [*steps[:-1], *pods[0].children]
        root.attributes, root.detail = pods[0].attributes, pods[0].detail
    return root


def _group(name: str, subject: str, steps: list[_Step], exists_at: float) -> _Step:
    """Return a step that covers others, and fails with the first of them that does."""
    ends = [step.ended_at or step.abandoned_at for step in steps] or [exists_at]
    last_end = max(ends) if all(ends) else 0.0
    is_complete = all(step.ended_at for step in steps)
    return _Step(
        name,
        subject,
        min((exists_at, *(step.started_at for step in steps))),
        last_end if is_complete else 0.0,
        error=next((step.error for step in steps if step.error), ""),
        children=steps,
        abandoned_at=0.0 if is_complete else last_end,
    )


def _pod_step(
    change: TraceRecord, pod: PodRecord, scope: TraceScope, lagging: LaggingProxies
) -> _Step:
    subject, steps = f"pod/{pod.key.name}", []
    if pod.requested_at:
        creator = "ReplicaSet" if pod.owner else KINDS[change.key.resource]
        steps.append(_Step(f"{creator} controller", subject, pod.requested_at, pod.created_at))
    if pod.gates == (dependencies.GATE,):
        detail = change.waiting if scope.has_workload else ""
        steps.append(_Step("Dependencies", subject, pod.created_at, pod.ungated_at, detail))
    elif pod.gates:
        detail = ", ".join(pod.gates)
        steps.append(_Step("Scheduling gates", subject, pod.created_at, pod.ungated_at, detail))
    schedulable_at = pod.ungated_at if pod.gates else pod.created_at
    if schedulable_at and pod.needs_scheduler:
        steps.append(_Step("Scheduler", subject, schedulable_at, pod.bound_at))
    if pod.node:
        steps += _node_steps(pod, subject, scope)
    if pod.listed_at:
        steps.append(_Step("EndpointSlice", subject, pod.ready_at, pod.listed_at))
    if pod.awaits_proxies:
        proxies = [] if pod.ended_at else sorted(lagging(pod.slice_revision))[:NAMED_PROXIES_MAX]
        detail = f"waiting for {', '.join(proxies)}" if proxies else ""
        steps.append(_Step("Endpoints in kernel", subject, pod.listed_at, 0.0, detail))
    elif pod.applied_at:
        steps.append(_Step("Endpoints in kernel", subject, pod.listed_at, pod.applied_at))
    unfinished = [step for step in steps if not step.ended_at]
    for step in unfinished:
        step.abandoned_at = pod.ended_at
    if unfinished and not any(step.error for step in unfinished):
        if pod.is_failing:
            unfinished[-1].error = pod.problem
        else:
            unfinished[-1].detail = pod.problem or unfinished[-1].detail
    group = _group("Pod", subject, steps, pod.created_at)
    group.attributes["k8s.node.name"] = pod.node
    group.detail = f"on {pod.node}" if pod.node else ""
    return group


def _node_steps(pod: PodRecord, subject: str, scope: TraceScope) -> list[_Step]:
    """Return the steps from the pod's binding until it is ready."""
    if not pod.steps:
        return [_Step("Node", subject, pod.bound_at, pod.ready_at)]
    steps = []
    for (kind, container), (started_at, ended_at, failures, error, detail) in pod.steps.items():
        is_instant = kind == PodStep.POLICIES and 0 < ended_at < started_at + IMPERCEPTIBLE_S
        is_lost = pod.ready_at and not ended_at  # The report of its end never arrived.
        if is_instant or is_lost or kind not in _STEP_NAMES:
            continue
        retries = f"{failures} failed attempt{'s' * (failures > 1)}" if failures else ""
        text = ", ".join(filter(None, (detail or container, retries)))
        attributes = {"k8s.container.name": container}
        steps.append(
            _Step(_STEP_NAMES[kind], subject, started_at, ended_at, text, error, attributes)
        )
        if kind == PodStep.CONTAINER and ended_at and container in pod.inits_ended_at:
            exited_at = max(pod.inits_ended_at[container], ended_at)
            steps.append(_Step("Init container", subject, ended_at, exited_at, container))
    if all(step.ended_at for step in steps):
        since = max((pod.bound_at, *(step.ended_at for step in steps)))
        ready_at = pod.ready_at and max(pod.ready_at, since)
        failure = pod.probe_error if scope.has_events else pod.probe_error.partition(": ")[0]
        steps.append(_Step("Ready", subject, since, ready_at, "" if ready_at else failure))
    return steps
