"""The restore of a namespace's applications, from backups with and without Applications."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.objects import old_releases
from holdfast.applications.model import names, objects, records
from holdfast.applications.model.kinds import APPLICATIONS, RELEASES
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.control.migrations.old_applications import OldShop, backup_of
from tests.support.releases import Shop, services

RESOURCES = (*map(records.resource_of, names.API_VERSIONS), APPLICATIONS, RELEASES, "namespaces")
IN_PLACE = RestoreScope({"default": "default"})


def saved(shop: Shop) -> dict[BulkKey, Any]:
    return {
        BulkKey(*entry.key): codec.to_json(entry.message, kinds.by_resource(resource))
        for resource in RESOURCES
        for entry in shop.world.cache.list(resource)
    }


async def restore(shop: Shop, backup: dict[BulkKey, Any], scope: RestoreScope = IN_PLACE) -> None:
    """Write a plan's objects in order, and let the controllers run after each."""
    prepared = plan.prepare(BackupContents("nightly", backup, {}), scope)
    for item in plan.decide(prepared, scope, saved(shop), ()).with_action(*plan.WRITES):
        verb = IntentVerb.CREATE if item.existing is None else IntentVerb.UPDATE
        message = codec.from_json(kinds.message_of(item.key.resource), item.tree)[0]
        await shop.world.do(Intent(verb, *item.key, message))
        await shop.world.settle()
    for _ in range(3):
        await shop.world.wait(31)


async def released(*images: str) -> Shop:
    shop = await Shop.create()
    for image in images:
        await shop.deploy(services(image))
        await shop.finish()
    return shop


async def test_an_application_returns_with_its_releases_and_starts_none() -> None:
    original, shop = await released("app:1", "app:2"), await Shop.create()
    await restore(shop, saved(original))
    await shop.world.wait(7200)
    assert shop.phases == ["Succeeded"] * 2 and len(shop.releases) == 2
    assert shop.application.spec == original.application.spec
    await shop.undo()
    await shop.finish()
    assert shop.running == ["app:1 red"] * 3


async def test_no_release_command_runs_on_restored_data() -> None:
    original, shop = await released("app:1"), await Shop.create()
    await original.deploy(services("app:2", db="db:2", release="migrate"))
    await original.deploy(services("app:3", release="migrate"))
    assert original.command_pods()
    await restore(shop, saved(original))
    assert shop.phases == ["Succeeded", "Failed"] and len(shop.releases) == 2
    assert not shop.world.all("jobs.batch") and shop.running == ["app:1 red"] * 3
    await shop.set({"COLOR": b"blue"})
    await shop.finish()
    assert shop.running == ["app:1 blue"] * 3
    assert objects.containers_of(shop.live["Deployment", "db"])[0]["image"] == "db:2"


async def test_an_application_that_exists_keeps_its_own_history() -> None:
    other, shop = await released("app:1", "app:2"), await Shop.create(seed=2)
    await shop.deploy(services("app:3"))
    await shop.finish()
    await restore(shop, saved(other))
    assert shop.phases == ["Succeeded"] and shop.running == ["app:3 red"] * 3


async def test_after_an_overwrite_the_restored_description_is_in_effect() -> None:
    shop = await released("app:1")
    backup = saved(shop)
    await shop.deploy(services("app:2"))
    await shop.finish()
    await restore(shop, backup, RestoreScope(IN_PLACE.namespaces, overwrite=True))
    assert [each.spec.summary for each in shop.history][1:] == ["deploy", "restore of release 1"]
    await shop.set({"COLOR": b"blue"})
    await shop.finish()
    assert shop.running == ["app:1 blue"] * 3


async def test_a_renamed_namespace_gets_only_the_release_in_effect() -> None:
    shop = await released("app:1", "app:2")
    await restore(shop, saved(shop), RestoreScope({"default": "copy"}))
    await shop.world.wait(7200)
    (release,), secrets = shop.world.all(RELEASES, "copy"), shop.world.all("secrets", "copy")
    record = records.load(release, {each.metadata.name: each for each in secrets})
    assert shop.record and record.description == shop.record.description
    assert shop.world.all(APPLICATIONS, "copy")[0].status.release == 2


@pytest.mark.parametrize("scenario", ["failed", "interrupted"])
async def test_an_older_backup_is_migrated(scenario: str) -> None:
    shop = await OldShop.create()
    await restore(shop, backup_of(scenario, "default"))
    assert shop.world.get("secrets", old_releases.REQUEST)
    await shop.migrator.migrate("default", 0)
    await shop.world.settle()
    assert shop.phases == ["Succeeded", "Failed"] and not shop.world.all("jobs.batch")
    assert shop.running == ["app:1 red"] * 3
    types = {each.type for each in shop.world.all("secrets")}
    assert not types & {old_releases.TYPE, old_releases.REQUEST_TYPE}
