"""Find what mounts the claims of a namespace, now or when it next starts a pod.

Whatever deletes claims as a side effect asks here first. The protection of claims looks only at
pods, so it does not cover a scheduled task between two runs, or a workload without replicas.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import Reason, tolerating
from holdfast.api.kinds.table import declaration_of, declarations

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.messages import UnknownObject
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta


class ClaimUser(NamedTuple):
    """A pod or a workload that mounts claims."""

    resource: str
    metadata: ObjectMeta
    pod_metadata: ObjectMeta
    """That of the pod itself, or of the workload's template."""
    claims: frozenset[str]


def user_of(resource: str, message: UnknownObject) -> ClaimUser | None:
    """Return an object as a user of claims, or None if it mounts none."""
    declared = declaration_of(resource)
    if resource == "pods":
        pod = message
    elif declared and declared.pod_template and not _is_history(resource, message):
        pod = declared.pod_template(message)
    else:
        return None
    names = (each.volumeSource.persistentVolumeClaim.claimName for each in pod.spec.volumes)
    claims = frozenset(filter(None, names))
    return ClaimUser(resource, message.metadata, pod.metadata, claims) if claims else None


async def find(client: Client, namespace: str) -> list[ClaimUser]:
    """Return the users among the kinds that the caller may list. Raises ApiError."""

    async def among(resource: str) -> list[ClaimUser | None]:
        with tolerating(Reason.FORBIDDEN):
            listed = await client.list(resource, namespace)
            return [user_of(resource, message) for message in listed.objects]
        return []

    resources = ["pods", *(kind.resource for kind in declarations() if kind.pod_template)]
    found = await asyncio.gather(*map(among, resources))
    return [user for users in found for user in users if user]


def _is_history(resource: str, message: UnknownObject) -> bool:
    """Return whether an object is a finished Job, or a revision for which its Deployment stands."""
    if resource == "jobs.batch":
        ended = (each for each in message.status.conditions if each.type in ("Complete", "Failed"))
        return any(condition.status == "True" for condition in ended)
    return resource == "replicasets.apps" and bool(message.metadata.ownerReferences)
