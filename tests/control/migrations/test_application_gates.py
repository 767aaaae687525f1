"""What a cluster refuses during the migration of applications, and tells a client of 0.4.0."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import stable_addresses, template_namespaces
from holdfast.applications.model import kinds
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store import formats
from holdfast.control.store.commands import Key
from tests.control.migrations.old_applications import OldShop, objects_of
from tests.support.releases import services
from tests.support.world import ADMIN

APPLICATION = {"metadata": {"name": "new", "namespace": "default"}, "spec": {}}
UNFINISHED = "compose.shop-release-2"


def unfinished_release() -> Any:
    (tree,) = (each for each in objects_of("interrupted") if each["metadata"]["name"] == UNFINISHED)
    secret: Any = codec.decode_object(tree)[1]
    secret.metadata.namespace, secret.metadata.resourceVersion = "default", ""
    return secret


async def test_no_application_changes_until_the_migration_is_over() -> None:
    shop = await OldShop.of("inline")
    await shop.write_row(formats.pending_key(formats.APPLICATIONS), b"pending")
    await shop.world.registry.raise_format(formats.APPLICATIONS)
    with pytest.raises(ApiError, match="being migrated") as refused:
        await shop.deploy(services())
    assert refused.value.reason is Reason.FORBIDDEN
    with pytest.raises(ApiError, match="being migrated"):
        await shop.world.create(kinds.APPLICATIONS, APPLICATION)


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("is_migrated", [False, True])
async def test_an_old_client_is_told_to_upgrade(dry_run: bool, is_migrated: bool) -> None:
    shop = await (OldShop.create() if is_migrated else OldShop.of("down"))
    intent = Intent(IntentVerb.CREATE, "secrets", "", "", unfinished_release())
    (result,) = await shop.world.registry.commit([intent], ADMIN, dry_run=dry_run)
    assert isinstance(result, ApiError) and "too old to change an application" in result.message


async def test_a_template_namespace_gets_no_application() -> None:
    shop, labels = await OldShop.of("down"), {template_namespaces.TEMPLATES_FOR: "members"}
    namespace = shop.world.copy("namespaces", "default")
    namespace.metadata.labels.update(labels)
    await shop.write_row(Key("namespaces", "", "default"), namespace.SerializeToString())
    await shop.finish_upgrade()
    assert not shop.application
    with pytest.raises(ApiError, match="template namespace"):
        await shop.deploy(services())


@pytest.mark.parametrize("request_value", ["", "true", "nonsense"])
async def test_no_service_keeps_an_address_that_a_user_has_written(request_value: str) -> None:
    shop = await OldShop.of("inline")
    service = shop.world.copy("services", "db")
    service.metadata.ClearField("labels")
    service.metadata.annotations[stable_addresses.ALLOCATED_ANNOTATION] = "192.0.2.1"
    if request_value:
        service.metadata.annotations[stable_addresses.ANNOTATION] = request_value
    await shop.write_row(Key("services", "default", "db"), service.SerializeToString())
    await shop.finish_upgrade()
    assert "192.0.2.1" not in shop.world.get("services", "db").metadata.annotations.values()
