"""Builds backups and schedules, also in a `World`, the in-memory cluster of controller tests."""

from __future__ import annotations

from typing import Any

from holdfast.api import kinds
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BACKUPS, REPOSITORIES, SCHEDULES
from holdfast.api.features.backups.restic import layout
from holdfast.api.identity import Identity, for_controller
from holdfast.api.objects.storage import claims, directories
from holdfast.control.features.backups.lifecycle import (
    BackupObjectController,
    BackupScheduleController,
)
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import decoded
from tests.support.world import ADMIN, World

JANE = Identity("jane", ("system:authenticated",))
SNAPSHOT = "5" * 64
REPOSITORY = {"url": "/backups", "secretRef": {"namespace": "default", "name": "restic"}}
BUILT_IN = {claims.PROVISIONED_BY: claims.LOCAL}
HOUR_S = 3600
LOGIN = {layout.S3_KEY_ID: b"id", layout.S3_SECRET_KEY: b"secret", layout.S3_REGION: b"attic"}


def backup(name: str, taken_at: int = 1, spec: Any = None, **status: Any) -> Backup:
    """Return a backup, which is completed unless `status` says otherwise."""
    defaults = {"phase": "Completed", "id": "1" * 32, "cluster": "c", "objectsSnapshot": SNAPSHOT}
    tree = {"metadata": {"name": name}, "spec": spec or {}, "status": defaults | status}
    message = decoded(Backup, tree)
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
    message = decoded(kinds.by_resource(resource).message, tree)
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


async def add_claim(world: World, name: str, state: str = "", **spec: Any) -> None:
    """Add a bound claim. With a `state`, its volume is a built-in one on the node n1."""
    size = {"storage": "1Gi"}
    common = {"accessModes": ["ReadWriteOnce"], **spec}
    volume: dict[str, Any] = {"csi": {"driver": "example.com", "volumeHandle": name}}
    if state:
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
        volume = {
            "local": {"path": name},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        }
    volume |= {"capacity": size, "claimRef": {"namespace": "default", "name": name}}
    annotations = BUILT_IN | {directories.ANNOTATION: state} if state else {}
    metadata: dict[str, Any] = {"name": name, "annotations": annotations}
    await world.create(claims.VOLUMES, {"metadata": metadata, "spec": common | volume})
    metadata = {"name": name, "namespace": "default", "annotations": {claims.BIND_COMPLETED: "yes"}}
    claim = common | {"volumeName": name, "resources": {"requests": size}}
    await world.create(claims.CLAIMS, {"metadata": metadata, "spec": claim})


async def hourly(world: World, caller: Any = ADMIN, **spec: Any) -> World:
    """Add a repository and an hourly schedule that keeps two backups."""
    template = {"repository": "main", "namespaces": ["default"]}
    schedule = {"schedule": "@hourly", "retention": {"count": 2}, "template": template}
    world.writer = for_controller(BackupScheduleController.name)
    await write(world, REPOSITORIES, REPOSITORY)
    await write(world, SCHEDULES, schedule | spec, caller)
    world.start(BackupScheduleController(), BackupObjectController())
    await world.settle()
    return world


async def take(world: World, count: int = 1, **result: str) -> None:
    for _ in range(count):
        await world.wait(HOUR_S)
        await finish(world, **result)


def deleted(world: World) -> list[bool]:
    return [backups.is_deleted(item) for item in world.all(BACKUPS, "")]


async def offer(world: World, repository: str) -> None:
    annotations = {backups.OFFER: repository}
    await world.change(
        "namespaces", "default", lambda n: n.metadata.annotations.update(annotations)
    )
