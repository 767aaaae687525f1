"""The diagnosis that applies to any kind, including custom resources.

It checks an object's conditions, finalizers and warning Events, and finds the workloads that it
owns.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.crd.objects import content_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext, detail_suffix
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState, reason_code

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

GOOD = (
    "Accepted", "Available", "Established", "Healthy", "Programmed", "Ready", "Reconciled",
    "ResolvedRefs", "Scheduled", "Succeeded", "Synced",
)  # fmt: skip
"""The suffixes of condition types that should be True, by Kubernetes' API conventions."""
BAD = (
    "Degraded", "Denied", "Error", "Failed", "Failure", "NonStructuralSchema", "NotReady",
    "Remaining", "Stalled",
)  # fmt: skip
"""The suffixes of condition types that should not be True."""
CONDITIONS_MAX = 16
TEXT_MAX = 1024
"""The most characters shown of one status text. A custom resource can hold anything there."""


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine an object by the conventions that most kinds follow."""
    diagnosis = Diagnosis()
    status = status_of(entry)
    conditions = _conditions(status)
    for condition in conditions:
        if _is_bad(condition):
            is_stalled = condition["type"] == "Stalled"
            reason = f" ({condition['reason']})" if condition["reason"] else ""
            state = f"its condition {condition['type']} is {condition['status']}"
            diagnosis.report(
                reason_code(condition["reason"], "ConditionNotMet"),
                state + reason + detail_suffix(condition["message"]),
                state=ProblemState.FAILED if is_stalled else ProblemState.NOTICE,
            )
    phase = str(status.get("phase") or "")[:TEXT_MAX]
    if phase.endswith((*BAD, "Pending")):
        diagnosis.note(
            reason_code(phase, "UnhealthyPhase"),
            f"its phase is {phase}{detail_suffix(str(status.get('message') or '')[:TEXT_MAX])}",
        )
    observed, generation = status.get("observedGeneration"), entry.message.metadata.generation
    if isinstance(observed, int) and observed < generation:
        diagnosis.note(
            "NotObserved",
            f"its controller has not processed its latest change (generation {generation}; the "
            f"status describes generation {observed})",
        )
    add_warnings(context, entry, diagnosis)
    if not context.is_brief:
        for resource in workloads.OWNERS:
            diagnosis.related += context.by_index(resource, OWNER, entry.message.metadata.uid)
    states = [f"{reported['type']}={reported['status']}" for reported in conditions]
    if states or phase:
        diagnosis.summary = f"its status says {', '.join(states or [phase])}"
    elif kinds.is_custom(entry.key.resource) and not status:
        diagnosis.summary = (
            "it has no status, so if a controller should act on it, check that one runs"
        )
    else:
        diagnosis.summary = "it exists, and no status or event reports a problem"
    return diagnosis


def diagnose_definition(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a CustomResourceDefinition, which fails if another one has its names."""
    diagnosis = diagnose(context, entry)
    names = conditions_of(status_of(entry)).get("NamesAccepted", {})
    if names.get("status") == "False":
        diagnosis.update(state=context.failed_after(), detail=describe(names))
    return diagnosis


def follow_status(status: object, generation: int, required: str, diagnosis: Diagnosis) -> None:
    """Add what a status, which may be any JSON value, says by kstatus (sigs.k8s.io/cli-utils).

    An unobserved generation or Reconciling=True means in progress, Stalled=True means failed, and
    an object that says nothing is ready. In addition, the `required` condition must be True, or
    else Ready if there is one.
    """
    conditions = conditions_of(status)
    ready = conditions.get(required or "Ready")
    for holder in (status, ready):
        observed = holder.get("observedGeneration") if isinstance(holder, dict) else None
        if generation and isinstance(observed, int) and observed != generation:
            diagnosis.await_controller()
            return
    for name, condition in conditions.items():
        if name not in ("Reconciling", "Stalled") or condition.get("status") != "True":
            continue
        failures = [item for item in diagnosis.problems if item.state is ProblemState.FAILED]
        if name == "Reconciling":
            diagnosis.await_controller(describe(condition))
        elif not failures:
            diagnosis.report(name, describe(condition), state=ProblemState.FAILED)
        elif not failures[0].detail:
            diagnosis.update(failures[0].reason, detail=describe(condition))
        return
    if ready is None and required:
        diagnosis.progress = f"it is not {required} yet"
    elif ready is not None and ready.get("status") != "True":
        diagnosis.progress = describe(ready)


def conditions_of(status: Any) -> dict[str, dict[str, Any]]:
    """Return the conditions of a status by type, ignoring whatever is malformed."""
    items = status.get("conditions") if isinstance(status, dict) else None
    items = items if isinstance(items, list) else []
    return {str(item.get("type")): item for item in items if isinstance(item, dict)}


def describe(condition: dict[str, Any]) -> str:
    """Return a condition as a sentence."""
    detail = condition.get("message") or condition.get("reason")
    text = f"its condition {condition.get('type')} is {condition.get('status')}"
    return f"{text}: {detail}" if detail else text


def add_warnings(
    context: DiagnosisContext,
    entry: CacheEntry,
    diagnosis: Diagnosis,
    explained: Sequence[str] = (),
) -> None:
    """Add the recent warnings about an object, except those whose reason is in `explained`."""
    if context.is_brief:
        return
    for reason, message in context.recent_warnings(entry).items():
        if reason not in explained and not any(
            message in problem.cause for problem in diagnosis.problems
        ):
            diagnosis.report(
                reason_code(reason, "Warning"),
                f"a recent event warns of {reason}{detail_suffix(message)}",
                state=ProblemState.NOTICE,
                origins=workloads.guards_in(message, entry.key.namespace),
            )


def describe_deletion(context: DiagnosisContext, entry: CacheEntry) -> str:
    """Describe what a terminating object waits for, or return "" if it is not being deleted."""
    meta = entry.message.metadata
    if not meta.HasField("deletionTimestamp"):
        return ""
    text = f"its deletion was requested {context.ago(meta.deletionTimestamp.seconds)}"
    if meta.finalizers:
        text += f" and waits for these finalizers: {', '.join(meta.finalizers)}"
    return text


def status_of(entry: CacheEntry) -> dict[str, Any]:
    """Return the status of a built-in or custom object as JSON."""
    message = entry.message
    if kinds.is_custom(entry.key.resource):
        status = content_of(message).get("status")
        return status if isinstance(status, dict) else {}
    return codec.to_json(message.status) if hasattr(message, "status") else {}


def _conditions(status: dict[str, Any]) -> list[dict[str, str]]:
    conditions = status.get("conditions")
    fields = ("type", "status", "reason", "message")
    if not isinstance(conditions, list):
        return []
    return [
        {name: str(condition.get(name, ""))[:TEXT_MAX] for name in fields}
        for condition in conditions[:CONDITIONS_MAX]
        if isinstance(condition, dict)
    ]


def _is_bad(condition: dict[str, str]) -> bool:
    if condition["type"].endswith(BAD):
        return condition["status"] == "True"
    return condition["type"].endswith(GOOD) and condition["status"] != "True"
