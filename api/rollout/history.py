"""List a workload's revisions, roll it back, and build the patches that steer its rollout."""

from __future__ import annotations

import json
from datetime import datetime
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import conditions, configuration, rollouts
from holdfast.api.objects.labels import RESTARTED_AT
from holdfast.api.objects.rollouts import RevisionPhase, RolloutAction
from holdfast.api.rollout import status

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

REVISION_RESOURCES = {
    "daemonsets.apps": "controllerrevisions.apps",
    "deployments.apps": "replicasets.apps",
    "statefulsets.apps": "controllerrevisions.apps",
}
"""For each resource that has rollouts, the resource that stores its revisions."""
HASH_LABEL = "pod-template-hash"


async def fetch_revisions(
    client: Client, kind: Kind, namespace: str, name: str
) -> tuple[Any, list[tuple[int, Any]]]:
    """Return a workload and its numbered revisions, oldest first."""
    workload = await client.get(kind.resource, name, namespace)
    listing = await client.list(REVISION_RESOURCES[kind.resource], namespace)
    select = (
        status.replica_set_revisions
        if kind.resource == "deployments.apps"
        else status.controller_revisions
    )
    return workload, select(workload, listing.objects)


def pod_template(revision: Any) -> dict[str, Any]:
    """Return the pod template of a ReplicaSet or ControllerRevision as the user wrote it."""
    from holdfast.api import codec

    if hasattr(revision, "data"):
        template: dict[str, Any] = json.loads(revision.data.raw)["spec"]["template"]
        template.pop("$patch", None)
        return template
    template = codec.to_json(revision.spec.template)
    template.get("metadata", {}).get("labels", {}).pop(HASH_LABEL, None)
    return template


async def roll_back(
    client: Client, kind: Kind, namespace: str, name: str, to_revision: int, *, dry_run: bool
) -> tuple[int, bool]:
    """Restore the pod template of a revision, or of the previous one if `to_revision` is 0.

    Returns the revision's number and whether the template had to change. Raises ApiError if the
    workload is paused or the revision does not exist.
    """
    from holdfast.api import codec

    workload, revisions = await fetch_revisions(client, kind, namespace, name)
    _check_not_paused(workload)
    target = status.find_revision(workload, revisions, to_revision, kind.singular)
    number = next(number for number, candidate in revisions if candidate is target)
    template = pod_template(target)
    templates = [template]
    if template == codec.to_json(workload.spec.template):
        if (intermediate := configuration.superseded_undo(workload)) is None:
            return number, False
        templates.insert(0, codec.to_json(intermediate))
    for value in templates:
        body = json.dumps([{"op": "replace", "path": "/spec/template", "value": value}])
        await client.patch(kind.resource, name, namespace, "json", body.encode(), dry_run=dry_run)
    return number, True


def restart_patch(workload: Any, now: datetime, mark: str = RESTARTED_AT) -> dict[str, Any]:
    """Return the patch that replaces all pods. Raises ApiError if the workload is paused."""
    _check_not_paused(workload)
    timestamp = now.isoformat(timespec="seconds")
    return {"spec": {"template": {"metadata": {"annotations": {mark: timestamp}}}}}


def pause_patch(kind: Kind, deployment: Any, *, paused: bool) -> dict[str, Any]:
    """Return the patch that pauses or resumes a rollout.

    Raises ApiError if the kind cannot be paused, or if the patch would change nothing.
    """
    if not hasattr(deployment.spec, "paused"):
        raise ApiError(Reason.BAD_REQUEST, f"{kind.plural} cannot be paused or resumed")
    if deployment.spec.paused == paused:
        state = "already paused" if paused else "not paused"
        raise ApiError(Reason.CONFLICT, f'deployment "{deployment.metadata.name}" is {state}')
    return {"spec": {"paused": paused}}


def action_patch(kind: Kind, workload: Any, action: RolloutAction) -> dict[str, Any]:
    """Return the patch that requests an action. Raises ApiError if it would have no effect."""
    subject = f'{kind.singular} "{workload.metadata.name}"'
    if rollouts.policy_of(workload) is None:
        message = f"{subject} has neither {rollouts.AUTO_ROLLBACK} nor {rollouts.CANARY_STEPS}"
        raise ApiError(Reason.BAD_REQUEST, message)
    analysis = conditions.condition(workload.status.conditions, rollouts.ANALYSIS)
    is_unobserved = workload.status.observedGeneration < workload.metadata.generation
    is_checked = is_unobserved or (analysis is not None and analysis.status != "False")
    is_rolled_back = rollouts.true_condition(workload, rollouts.ROLLED_BACK) is not None
    problem = ""
    if pending := rollouts.action_of(workload):
        problem = "" if action is RolloutAction.ABORT else f"has yet to perform {pending}"
    elif action is RolloutAction.RETRY:
        problem = "" if is_rolled_back else "was not rolled back"
    elif is_rolled_back and not is_unobserved:
        if action is not RolloutAction.PROMOTE_FULL:
            problem = (
                "was rolled back: use `rollout retry`, or `rollout promote --full` to force it"
            )
    elif not is_checked:
        problem = "has no rollout in progress that can be rolled back"
    elif release := rollouts.release_condition(workload):
        is_over = release.reason == rollouts.ReleaseReason.ROLLING_BACK
        problem = "is already being rolled back with its release" if is_over else ""
    elif action is RolloutAction.PROMOTE and (analysis is None or analysis.status != "True"):
        problem = "is not at a canary step: use --full to skip the remaining checks"
    if problem:
        raise ApiError(Reason.CONFLICT, f"{subject} {problem}")
    return {"metadata": {"annotations": {rollouts.ACTION: action.value}}}


def outcome_of(revision: Any) -> str:
    """Return what became of a revision's supervised rollout, or "" if it had none."""
    record = rollouts.record_of(revision)
    if record is None:
        return ""
    if record.phase is RevisionPhase.FAILED:
        return record.message
    if record.phase in (RevisionPhase.STABLE, RevisionPhase.RETIRED):
        return "last good" if record.phase is RevisionPhase.STABLE else "good"
    return "superseded" if record.superseded else "in progress"


def _check_not_paused(workload: Any) -> None:
    if getattr(workload.spec, "paused", False):
        name = workload.metadata.name
        message = f'deployment "{name}" is paused: run `holdfast rollout resume` first'
        raise ApiError(Reason.CONFLICT, message)
