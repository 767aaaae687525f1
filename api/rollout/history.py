"""List a workload's revisions, roll it back, and build the patches that restart or pause it."""

from __future__ import annotations

import json
from datetime import datetime
from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import configuration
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
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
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


def restart_patch(workload: Any, now: datetime) -> dict[str, Any]:
    """Return the patch that replaces all pods. Raises ApiError if the workload is paused."""
    _check_not_paused(workload)
    timestamp = now.isoformat(timespec="seconds")
    return {"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: timestamp}}}}}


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


def _check_not_paused(workload: Any) -> None:
    if getattr(workload.spec, "paused", False):
        name = workload.metadata.name
        message = f'deployment "{name}" is paused: run `holdfast rollout resume` first'
        raise ApiError(Reason.CONFLICT, message)
