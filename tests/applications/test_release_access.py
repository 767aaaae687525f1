"""A release does only what its author may do, however it was requested or stored (I15)."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import (
    Application,
    ApplicationRelease,
    ApplicationReleaseSpec,
)
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity, for_controller
from holdfast.applications.model import kinds, names, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.releases import Shop, describe, services

ADA = Identity("ada")
FIRST = ["app:1 red"] * 3
RBAC = "rbac.authorization.k8s.io"
EVERYTHING = [records.resource_of(kind).partition(".")[0] for kind in names.API_VERSIONS]


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    return shop


async def grant(shop, resources, verbs=("*",), name="ada"):
    metadata = {"name": name, "namespace": "default"}
    rule = {"apiGroups": ["*"], "resources": resources, "verbs": [*verbs]}
    await shop.world.create(f"roles.{RBAC}", {"metadata": metadata, "rules": [rule]})
    binding = {
        "metadata": metadata,
        "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": name},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": "ada"}],
    }
    await shop.world.create(f"rolebindings.{RBAC}", binding)


async def commit(shop, intent, caller):
    (result,) = await shop.world.registry.commit([intent], caller)
    if isinstance(result, ApiError):
        raise result
    await shop.world.settle()


def creation(resource, message, name=""):
    message.metadata.namespace, message.metadata.name = "default", name or message.metadata.name
    for field in ("uid", "resourceVersion"):
        message.metadata.ClearField(field)
    return Intent(IntentVerb.CREATE, resource, "", "", message)


async def test_a_release_needs_its_authors_permissions(shop):
    await grant(shop, [each for each in EVERYTHING if each != "cronjobs"])
    status = shop.status(await shop.deploy(services("app:2"), ADA))
    assert status.phase == ReleasePhase.REFUSED and "cronjobs" in status.message
    assert shop.running == FIRST


async def test_a_revoked_author_writes_no_more_and_the_rollback_needs_no_permission(shop):
    await grant(shop, EVERYTHING)
    await shop.deploy(
        services("app:2", db="db:2", release="migrate") | {"new": {"image": "n"}}, ADA
    )
    assert ("Deployment", "new") in shop.live
    await shop.world.delete(f"rolebindings.{RBAC}", "ada")
    await shop.end_command("Succeeded")
    status = await shop.finish()
    assert status.phase == ReleasePhase.FAILED and "ada" in status.message
    assert shop.running == FIRST and ("Deployment", "new") not in shop.live


async def test_a_written_spec_is_released_as_its_writer(shop):
    await grant(shop, EVERYTHING, ("create", "update", "delete"))
    await shop.world.create("secrets", {"metadata": {"name": "private", "namespace": "default"}})
    edited = shop.world.copy(kinds.APPLICATIONS, "shop")
    edited.spec.valuesFrom, edited.status.author.username = "private", "admin"
    await commit(
        shop, Intent(IntentVerb.UPDATE, kinds.APPLICATIONS, "default", "shop", edited), ADA
    )
    release = shop.releases[-1]
    assert (release.spec.author.username, release.status.phase) == ("ada", ReleasePhase.REFUSED)
    assert '"private"' in release.status.message


async def test_a_controller_that_copies_an_application_lends_no_permission():
    shop = await Shop.create()
    application = Application(spec=describe(services()).spec)
    await commit(shop, creation(kinds.APPLICATIONS, application, "shop"), for_controller("copier"))
    assert shop.releases[-1].status.phase == ReleasePhase.REFUSED and not shop.live


async def test_nobody_else_names_the_author_or_writes_the_status(shop):
    spec = ApplicationReleaseSpec(description=describe(services("app:2")).spec)
    spec.author.CopyFrom(shop.releases[0].spec.author)
    assert shop.status(await shop.request(spec, author=ADA)).phase == ReleasePhase.REFUSED
    for resource, name in (
        (kinds.RELEASES, shop.releases[0].metadata.name),
        (kinds.APPLICATIONS, "shop"),
    ):
        forged = shop.world.copy(resource, name)
        forged.ClearField("status")
        with pytest.raises(ApiError, match="only Holdfast writes it"):
            await commit(
                shop, Intent(IntentVerb.UPDATE, resource, "default", name, forged, "status"), ADA
            )


async def test_only_who_may_write_everything_adds_to_the_history_or_deletes_it(shop):
    await grant(shop, ["secrets", "applications", "applicationreleases"])
    forged = ApplicationRelease(spec=shop.releases[0].spec, status=shop.releases[0].status)
    forged.status.number = 2
    deletion = Intent(IntentVerb.DELETE, kinds.APPLICATIONS, "default", "shop")
    for intent in (creation(kinds.RELEASES, forged, "forged"), deletion):
        with pytest.raises(ApiError, match="ada"):
            await commit(shop, intent, ADA)


async def test_a_record_that_was_replaced_is_not_used(shop):
    (name,) = shop.history[-1].status.recordSecrets
    (forged,) = records.store(shop.record._replace(is_first=False), shop.history[-1]).secrets
    await shop.world.delete("secrets", name)
    await shop.world.do(creation("secrets", forged, name))
    status = shop.status(await shop.request(ApplicationReleaseSpec(undo={"target": 1})))
    assert status.message.startswith("the record of release 1 is damaged")


async def test_a_restored_release_does_not_continue(shop):
    name = await shop.deploy(services("app:2", release="migrate"))
    saved = shop.world.copy(kinds.RELEASES, name)
    await shop.world.delete(kinds.RELEASES, name)
    await shop.world.settle()
    await shop.world.do(creation(kinds.RELEASES, saved))
    assert (await shop.finish()).message == "it was unfinished when the backup was taken"
    assert shop.running == FIRST and not shop.command_pods()


@pytest.mark.parametrize("blocks_rollback", [False, True])
async def test_a_release_whose_writes_are_rejected_ends(shop, blocks_rollback):
    await shop.deploy(services("app:2", release="migrate") | {"new": {"image": "new:1"}})
    operations = ["UPDATE", "DELETE"] if blocks_rollback else ["UPDATE"]
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]}
    group = "admissionregistration.k8s.io"
    policy = {
        "matchConstraints": {"resourceRules": [rule | {"operations": operations}]},
        "validations": [
            {"expression": "object != null && object.spec == oldObject.spec", "message": "frozen"}
        ],
    }
    metadata = {"name": "freeze"}
    await shop.world.create(
        f"validatingadmissionpolicies.{group}", {"metadata": metadata, "spec": policy}
    )
    binding = {"policyName": "freeze", "validationActions": ["Deny"]}
    await shop.world.create(
        f"validatingadmissionpolicybindings.{group}", {"metadata": metadata, "spec": binding}
    )
    await shop.end_command("Succeeded")
    status = await shop.finish()
    assert status.phase == ReleasePhase.FAILED and "frozen" in status.message
    assert ("could not be rolled back" in status.message) is blocks_rollback
    assert shop.running == FIRST and (("Deployment", "new") in shop.live) is blocks_rollback
