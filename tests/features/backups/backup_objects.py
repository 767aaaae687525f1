"""Builds backups and schedules, also in a `World`, the in-memory cluster of controller tests."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.identity import Identity
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.world import ADMIN, World

JANE = Identity("jane", ("system:authenticated",))
SNAPSHOT = "5" * 64
REPOSITORY = {"url": "/backups", "secretRef": {"namespace": "default", "name": "restic"}}


def backup(name: str, taken_at: int = 1, spec: Any = None, **status: Any) -> Backup:
    """Return a backup, which is completed unless `status` says otherwise."""
    defaults = {"phase": "Completed", "id": "1" * 32, "cluster": "c", "objectsSnapshot": SNAPSHOT}
    tree = {"metadata": {"name": name}, "spec": spec or {}, "status": defaults | status}
    message, causes = codec.from_json(Backup, tree)
    assert not causes, causes
    message.status.startTime.seconds = taken_at
    return message


async def write(
    world: World,
    resource: str,
    spec: dict[str, Any],
    caller: Identity = ADMIN,
    verb: IntentVerb = IntentVerb.CREATE,
    name: str = "main",
) -> None:
    """Write an object with this spec as `caller`. Raises ApiError."""
    tree = {"metadata": {"name": name}, "spec": spec}
    message, causes = codec.from_json(kinds.by_resource(resource).message, tree)
    assert not causes, causes
    (result,) = await world.registry.commit([Intent(verb, resource, "", name, message)], caller)
    if isinstance(result, ApiError):
        raise result


async def grant(world: World, resource: str, verb: str) -> None:
    """Give Jane a permission in the namespace "default"."""
    metadata = {"name": verb, "namespace": "default"}
    rule = {"apiGroups": [""], "resources": [resource], "verbs": [verb]}
    await world.create("roles.rbac.authorization.k8s.io", {"metadata": metadata, "rules": [rule]})
    binding = {
        "metadata": metadata,
        "roleRef": {"kind": "Role", "name": verb},
        "subjects": [{"kind": "User", "name": JANE.name}],
    }
    await world.create("rolebindings.rbac.authorization.k8s.io", binding)


async def finish(world: World, phase: str = "Completed", cluster: str = "") -> None:
    """End the unfinished backups, as the leader would."""

    def change(message: Backup) -> None:
        status = message.status
        status.phase, status.id, status.message = phase, message.metadata.uid, "the disk is full"
        status.cluster = cluster or backups.cluster_uid(world.cache)
        status.startTime.seconds = status.completionTime.seconds = int(world.now)

    for message in world.all(backups.BACKUPS, ""):
        if not backups.is_finished(message):
            await world.change(backups.BACKUPS, message.metadata.name, change, "status")
    await world.settle()
