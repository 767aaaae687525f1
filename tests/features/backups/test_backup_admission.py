"""Test the validation of the backup kinds, and who may write them."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.backups.backups import BACKUPS, FINALIZER, REPOSITORIES, SCHEDULES
from holdfast.control.registry import Intent, IntentVerb
from tests.support.backup_objects import JANE, REPOSITORY, grant, write
from tests.support.world import World

HOOK = {"name": "a", "selector": {"matchLabels": {"app": "db"}}, "before": ["sync"]}
BACKUP = {"repository": "main", "namespaces": ["default"]}
VALID = {
    REPOSITORIES: REPOSITORY,
    BACKUPS: BACKUP,
    SCHEDULES: {"schedule": "@daily", "template": BACKUP},
}


@pytest.mark.parametrize(
    ("resource", "spec", "field"),
    [
        (REPOSITORIES, {"url": "s3:https://key:hunter2@host/bucket"}, "spec.url"),
        (REPOSITORIES, {"secretRef": {"name": "restic"}}, "spec.secretRef.namespace"),
        (REPOSITORIES, {"syncPeriodSeconds": 0}, "spec.syncPeriodSeconds"),
        (BACKUPS, {"repository": ""}, "spec.repository"),
        (BACKUPS, {"namespaces": ["../objects"]}, "spec.namespaces[0]"),
        (BACKUPS, {"namespaces": ["a", "a"]}, "spec.namespaces[1]"),
        (BACKUPS, {"excludedClaims": ["data"]}, "spec.excludedClaims[0]"),
        (BACKUPS, {"maxPauseSeconds": -1}, "spec.maxPauseSeconds"),
        (BACKUPS, {"hooks": [HOOK, HOOK]}, "spec.hooks[1].name"),
        (BACKUPS, {"hooks": [HOOK | {"namespace": "other"}]}, "spec.hooks[0].namespace"),
        (BACKUPS, {"hooks": [HOOK], "namespaces": []}, "spec.hooks[0].namespace"),
        (BACKUPS, {"hooks": [HOOK | {"selector": {}}]}, "spec.hooks[0].selector"),
        (BACKUPS, {"hooks": [HOOK | {"before": []}]}, "spec.hooks[0].before"),
        (SCHEDULES, {"schedule": "nightly"}, "spec.schedule"),
        (SCHEDULES, {"schedule": "0 0 31 2 *"}, "spec.schedule"),
        (SCHEDULES, {"timeZone": "Mars/Olympus"}, "spec.timeZone"),
        (SCHEDULES, {"retention": {"count": 0}}, "spec.retention.count"),
        (SCHEDULES, {"template": BACKUP | {"schedule": "other"}}, "spec.template.schedule"),
    ],
)
async def test_a_bad_value_gets_one_error(resource: str, spec: dict[str, Any], field: str) -> None:
    with pytest.raises(ApiError) as raised:
        await write(await World().boot(), resource, VALID[resource] | spec)
    assert [cause.field for cause in raised.value.causes] == [field]
    assert "hunter2" not in raised.value.message


@pytest.mark.parametrize("resource", [BACKUPS, SCHEDULES])
async def test_the_creator_must_read_secrets_and_exec(resource: str) -> None:
    world = await World().boot()
    with pytest.raises(ApiError, match='cannot list resource "secrets"'):
        await write(world, resource, VALID[resource], JANE)
    await grant(world, "secrets", "list")
    with pytest.raises(ApiError, match='cannot create resource "pods/exec"'):
        await write(world, resource, VALID[resource], JANE)
    await grant(world, "pods/exec", "create")
    await write(world, resource, VALID[resource], JANE)
    assert world.get(resource, "main").status.creator.username == JANE.name


async def test_a_tenant_cannot_reach_beyond_their_namespace() -> None:
    world, whole = await World().boot(), {"repository": "main"}
    await grant(world, "secrets", "list")
    await grant(world, "pods/exec", "create")
    await write(world, SCHEDULES, {"schedule": "@daily", "template": whole})
    for resource, spec, verb in (
        (BACKUPS, whole, IntentVerb.CREATE),
        (BACKUPS, BACKUP | {"schedule": "main"}, IntentVerb.CREATE),
        (REPOSITORIES, REPOSITORY, IntentVerb.CREATE),
        (SCHEDULES, VALID[SCHEDULES], IntentVerb.UPDATE),
    ):
        with pytest.raises(ApiError, match='User "jane" cannot'):
            await write(world, resource, spec, JANE, verb)


async def test_replacing_a_backup_keeps_its_spec_and_its_finalizer() -> None:
    world = await World().boot()
    await write(world, BACKUPS, BACKUP)
    await write(world, BACKUPS, BACKUP, verb=IntentVerb.UPDATE)
    assert list(world.get(BACKUPS, "main").metadata.finalizers) == [FINALIZER]
    with pytest.raises(ApiError, match="immutable"):
        await write(world, BACKUPS, {"repository": "main"}, verb=IntentVerb.UPDATE)


async def test_a_tenants_schedule_cannot_inherit_the_backups_of_other_namespaces() -> None:
    world = await World().boot()
    await grant(world, "secrets", "list")
    await grant(world, "pods/exec", "create")
    await write(world, BACKUPS, {"repository": "main", "schedule": "main"})
    with pytest.raises(ApiError, match='expire the backup "main"'):
        await write(world, SCHEDULES, VALID[SCHEDULES], JANE)
    await write(world, SCHEDULES, VALID[SCHEDULES], JANE, name="own")


async def test_giving_a_backup_an_owner_needs_the_permission_to_delete_it() -> None:
    world = await World().boot()
    await write(world, BACKUPS, BACKUP)
    owned = world.copy(BACKUPS, "main")
    owned.metadata.ownerReferences.add(apiVersion="v1", kind="Namespace", name="gone", uid="1")
    intent = Intent(IntentVerb.UPDATE, BACKUPS, "", "main", owned)
    (result,) = await world.registry.commit([intent], JANE)
    assert isinstance(result, ApiError)
    assert 'cannot delete resource "backups"' in result.message
    await world.do(intent)
