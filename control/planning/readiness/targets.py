"""Reads from an object's health whether a wait for it is over.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import HealthProblem, ProblemState


def wait_result(context: DiagnosisContext, target: wire.WaitTarget) -> wire.WaitResult:
    """Return the state of an object that the caller may read."""
    problem = _obstacle(context, target)
    if problem is None:
        return wire.WaitResult(state=wire.WAIT_READY)
    return wire.WaitResult(
        state=wire.WAIT_FAILED if problem.state is ProblemState.FAILED else wire.WAIT_IN_PROGRESS,
        reason=problem.detail or problem.cause,
        reason_code=problem.reason,
        pod=problem.pod.key.name if problem.pod else "",
    )


def _obstacle(context: DiagnosisContext, target: wire.WaitTarget) -> HealthProblem | None:
    entry = context.cluster.get(target.resource, target.namespace, target.name)
    state = ProblemState.IN_PROGRESS if target.deleted else ProblemState.FAILED
    if entry is None or target.uid not in ("", entry.message.metadata.uid):
        gone = HealthProblem("NotFound", "it does not exist any more", state)
        return None if target.deleted else gone
    if deletion := generic.describe_deletion(context, entry):
        return HealthProblem(workloads.TERMINATING, deletion, state)
    if target.deleted:
        return HealthProblem("NotDeleted", "it has not been deleted", state)
    return context.once(context.rules.examine, entry).obstacle()
