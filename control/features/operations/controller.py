"""The Operation controller: chooses the pods, claims them in turn and records their results.

A pod's result only moves forward, from Pending through Running to a final one. The write that
claims a pod also charges its disruption budgets, atomically and on condition that they have not
changed, so it cannot overdraw them together with an eviction or another Operation.

One write records all the results that have arrived and claims the next pods. Unless it waits for a
budget, an Operation in N pods therefore needs at most N + 1 writes, each of a bounded size.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import FAILURES, UNFINISHED, PodResult
from holdfast.api.features.operations.rules import STOP
from holdfast.api.objects import conditions, eviction, readiness
from holdfast.api.operations.v1.operations_pb2 import Operation, OperationPodStatus
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.updates import delete_after_ttl
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.policy.v1.policy_pb2 import PodDisruptionBudget
    from holdfast.api.rpc.v1.sessions_pb2 import OperationReply
    from holdfast.control.cache import CacheEntry, CacheUpdate

STATUS_LAG_S = 5.0
"""The least time that a pod's status gets to catch up with its agent's reply."""
BUDGETS_MAX = 99
"""The most budgets that one atomic commit can charge."""


class ReceivedReply(NamedTuple):
    """An agent's reply for one pod, and the Unix time at which it arrived."""

    reply: OperationReply
    at: float


class OperationEnd(NamedTuple):
    """Why an Operation starts no more pods, as the reason and message of a condition."""

    reason: str
    message: str


_CANCELLED = OperationEnd("Cancelled", "the Operation was cancelled")
_TOO_LATE = OperationEnd("DeadlineExceeded", "the Operation's deadline has passed")
_POD_FAILED = OperationEnd("PodFailed", "it did not succeed in another pod")


class OperationController:
    """Maintains the status of Operations. A key names an Operation."""

    name = "operation"
    interval_s = 0.1

    def __init__(self) -> None:
        self._replies: dict[str, dict[str, ReceivedReply]] = {}  # by Operation UID and pod UID
        self.event_handlers: Mapping[str, EventHandler] = {
            operations.RESOURCE: self._operation_changed,
            "pods": _disrupting_operations,
            eviction.RESOURCE: _disrupting_operations,
        }

    def add_reply(self, operation_uid: str, pod_uid: str, received: ReceivedReply) -> None:
        """Keep a reply for the next reconcile of its Operation, which the caller must queue."""
        self._replies.setdefault(operation_uid, {})[pod_uid] = received

    def _operation_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.old and (update.new is None or operations.is_finished(update.new.message)):
            self._replies.pop(update.old.message.metadata.uid, None)
        return own_key(view, update)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Record results, claim the next pods, and finish or delete the Operation."""
        entry = view.get(operations.RESOURCE, key.namespace, key.name)
        if entry is None:
            return NOTHING
        operation: Operation = entry.copy_message()
        operation.status.observedGeneration = operation.metadata.generation
        budgets, requeue_at = _BudgetCharges(view, key.namespace, now), None
        if not operations.is_finished(operation):
            replies = self._replies.get(operation.metadata.uid, {})
            requeue_at = _advance(view, operation, replies, budgets, now)
        codec.normalize(operation.status)
        if operation.status == entry.message.status:
            is_finished = operations.is_finished(operation)
            return delete_after_ttl(entry, now) if is_finished else Decision(requeue_at=requeue_at)
        message = Operation(status=operation.status)
        write = Intent.update_of(entry, message, "status")
        actions = [WriteAction(intent) for intent in (write, *budgets.intents())]
        return Decision(actions, requeue_at, atomic=len(actions) > 1)


def _disrupting_operations(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the Operations that may be waiting for a pod or a budget in this namespace."""
    waiting = view.by_index(operations.RESOURCE, operations.DISRUPTING, update.entry.key.namespace)
    return [ReconcileKey(operation.key.namespace, operation.key.name) for operation in waiting]


class _BudgetCharges:
    """The disruptions that one reconcile charges to the budgets of a namespace."""

    def __init__(self, view: ClusterView, namespace: str, now: float) -> None:
        self._view, self._namespace, self._now = view, namespace, now
        self._charged: dict[CacheEntry, PodDisruptionBudget] = {}

    def charge(self, pod: core.Pod) -> str:
        """Charge all budgets that cover the pod and return "", or none and return the reason."""
        charged = dict(self._charged)
        for entry in self._view.list(eviction.RESOURCE, self._namespace):
            budget = charged.get(entry, entry.message)
            if not eviction.covers(budget, pod.metadata.labels):
                continue
            try:
                updated = eviction.consume_disruption(budget, pod, self._now)
            except ApiError as error:
                return error.causes[0].message
            if updated is not None:
                charged[entry] = updated
        if len(charged) > BUDGETS_MAX:
            return f"at most {BUDGETS_MAX} disruption budgets can be charged at once"
        self._charged = charged
        return ""

    def intents(self) -> list[Intent]:
        """Return the writes of the charged budgets."""
        return [
            Intent.update_of(entry, budget, "status") for entry, budget in self._charged.items()
        ]


def _advance(
    view: ClusterView,
    operation: Operation,
    replies: Mapping[str, ReceivedReply],
    budgets: _BudgetCharges,
    now: float,
) -> float | None:
    """Update the status of an unfinished Operation in place. Return when to reconcile it again."""
    status, deadline = operation.status, operations.deadline(operation)
    end = (
        _CANCELLED if operations.is_cancelled(operation) else _TOO_LATE if now >= deadline else None
    )
    if not status.HasField("startTime"):
        end = _choose_pods(view, operation, now) or end
    times: list[float] = [deadline]
    for target in status.pods:
        if target.result == PodResult.RUNNING and (received := replies.get(target.uid)):
            timeout_at = 0 if end else target.startTime.seconds + operation.spec.timeoutSeconds
            ready_by = max(timeout_at, received.at + STATUS_LAG_S)
            _record_reply(view, operation, target, received.reply, now, ready_by)
            times.append(ready_by if target.result == PodResult.RUNNING else math.inf)
    has_failures = any(target.result in FAILURES for target in status.pods)
    if end is None and has_failures and operation.spec.failurePolicy == STOP:
        end = _POD_FAILED
    wait_message = ""
    if end is None:
        wait_message = _claim_pods(view, operation, budgets, now)
    else:
        for target in status.pods:
            if target.result == PodResult.PENDING:
                _set_result(target, PodResult.SKIPPED, end.message, now)
    _summarize(operation, end, wait_message, now)
    return min((time for time in times if now < time < math.inf), default=None)


def _choose_pods(view: ClusterView, operation: Operation, now: float) -> OperationEnd | None:
    """Fix the set of pods, or return why there is none."""
    status, pods = operation.status, operations.selected_pods(view, operation)
    status.startTime.seconds = int(now)
    if not pods:
        return OperationEnd("NoPods", "no pod matches")
    if len(pods) > operations.PODS_MAX:
        message = f"{len(pods)} pods match, and the limit is {operations.PODS_MAX}"
        return OperationEnd("TooManyPods", message)
    # Unready pods go first: they cost no availability, and may be what exhausts a budget.
    for pod in sorted(pods, key=readiness.pod_ready):
        status.pods.add(name=pod.metadata.name, uid=pod.metadata.uid, result=PodResult.PENDING)
    return None


def _claim_pods(
    view: ClusterView, operation: Operation, budgets: _BudgetCharges, now: float
) -> str:
    """Mark pods as Running up to the parallelism. Return which budget holds one back, or ""."""
    spec, targets = operation.spec, operation.status.pods
    free = spec.parallelism - sum(target.result == PodResult.RUNNING for target in targets)
    wait_message = ""
    for target in targets:
        if free <= 0:
            return ""
        if target.result != PodResult.PENDING:
            continue
        pod = operations.find_pod(view, operation.metadata.namespace, target)
        if pod is None:
            _set_result(target, PodResult.SKIPPED, "the pod is gone", now)
        elif obstacle := _obstacle(view, operation, pod):
            _set_result(target, PodResult.SKIPPED, obstacle, now)
        elif operations.disrupts(spec) and (denial := budgets.charge(pod)):
            wait_message = wait_message or f"waiting for pod {target.name}: {denial}"
        else:
            free -= 1
            target.result, target.node = PodResult.RUNNING, pod.spec.nodeName
            target.container = operations.container_name(spec, pod)
            target.containerID = operations.running_container_id(pod, target.container)
            target.startTime.seconds = int(now)
    return wait_message


def _obstacle(view: ClusterView, operation: Operation, pod: core.Pod) -> str:
    """Return why nothing can be done in the pod, or ""."""
    if not readiness.pod_active(pod):
        return "the pod has finished or is terminating"
    if reason := operations.skip_reason(operation.spec, pod):
        return reason
    container = operations.container_name(operation.spec, pod)
    if not operations.running_container_id(pod, container):
        return f'container "{container}" is not running'
    node = view.get("nodes", "", pod.spec.nodeName)
    ready = node and conditions.condition(node.message.status.conditions, "Ready")
    if node is None or (ready and ready.status == "Unknown"):
        return f'node "{pod.spec.nodeName}" is unreachable'
    return ""


def _record_reply(
    view: ClusterView,
    operation: Operation,
    target: OperationPodStatus,
    reply: OperationReply,
    now: float,
    ready_by: float,
) -> None:
    """Record a pod's result. If its container ended, first wait until the pod is Ready again."""
    is_valid = reply.result in tuple(PodResult) and reply.result not in UNFINISHED
    result, message = PodResult(reply.result) if is_valid else PodResult.UNKNOWN, reply.message
    pod = operations.find_pod(view, operation.metadata.namespace, target)
    if reply.ended_container_id and pod is not None and readiness.pod_active(pod):
        container_id = operations.running_container_id(pod, target.container)
        is_back = container_id not in ("", reply.ended_container_id) and readiness.pod_ready(pod)
        if not is_back and now < ready_by:
            return
        if not is_back:
            result, message = PodResult.FAILED, "the pod did not become Ready again in time"
    _set_result(target, result, message, now)
    if reply.HasField("exit_code"):
        target.exitCode = reply.exit_code
    # Nodes are not trusted to keep to the limit.
    output = reply.output[-operations.output_bytes_max(operation) :]
    if reply.omitted_bytes or len(output) < len(reply.output):
        output = _without_split_character(output)
    target.omittedBytes = (
        min(max(0, reply.omitted_bytes), 1 << 62) + len(reply.output) - len(output)
    )
    try:
        target.output = output.decode()
    except UnicodeDecodeError:
        target.binaryOutput = output


def _without_split_character(output: bytes) -> bytes:
    """Drop the rest of a UTF-8 character from the start of output that was cut."""
    return output[:3].lstrip(bytes(range(0x80, 0xC0))) + output[3:]


def _set_result(target: OperationPodStatus, result: PodResult, message: str, now: float) -> None:
    target.result = result
    target.message = message.encode()[: operations.MESSAGE_BYTES_MAX].decode(errors="ignore")
    target.completionTime.seconds = int(now)


def _summarize(
    operation: Operation, end: OperationEnd | None, wait_message: str, now: float
) -> None:
    """Set the counts, the phase and the conditions from the pods' results."""
    status = operation.status
    counts = Counter(target.result for target in status.pods)
    for result in PodResult:
        conditions.set_count(status, result.lower(), counts[result])
    totals = ", ".join(f"{counts[name]} {name.lower()}" for name in PodResult if counts[name])
    if status.pending or status.running:
        status.phase = "Running"
        reason = operations.WAITS_FOR_BUDGET if wait_message else "Running"
        conditions.set_condition(
            status.conditions, operations.RECONCILING, "True", now, reason, wait_message or totals
        )
        return
    failure = _failure(operation, end, totals)
    status.completionTime.seconds = int(now)
    status.phase = {None: "Succeeded", _CANCELLED.reason: "Cancelled"}.get(
        failure and failure.reason, "Failed"
    )
    reason, message = failure or ("Succeeded", totals)
    conditions.set_condition(status.conditions, operations.RECONCILING, "False", now, reason)
    types = (operations.FAILED, operations.STALLED) if failure else (operations.COMPLETE,)
    for condition_type in (operations.FINISHED, *types):
        conditions.set_condition(status.conditions, condition_type, "True", now, reason, message)


def _failure(operation: Operation, end: OperationEnd | None, totals: str) -> OperationEnd | None:
    """Return why an Operation whose pods all have a result did not succeed, or None if it did."""
    status = operation.status
    if not status.pods:
        return end
    if status.succeeded == len(status.pods):
        return None
    if end is not None and end is not _POD_FAILED:
        return OperationEnd(end.reason, f"{end.message}: {totals}")
    if status.failed or status.unknown:
        return OperationEnd(_POD_FAILED.reason, totals)
    return None if status.succeeded else OperationEnd("AllSkipped", totals)
