"""Backups that do not happen and Secrets that are lost are reported, and passwords are kept."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups, standbys
from holdfast.api.features.backups.backups import BACKUPS, REPOSITORIES, SCHEDULES
from holdfast.api.objects.dependencies import DEPLOYMENTS
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.api.values import times
from holdfast.control.features.backups import coverage_health
from holdfast.control.features.backups.lifecycle import BackupScheduleController
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.dependencies import manifests
from tests.features.gateway.objects import annotate
from tests.support.backup_objects import HOUR_S, REPOSITORY, finish, hourly, take, write
from tests.support.world import World

CREATE = "holdfast backup create --from-schedule main"
BOUND_CLAIM = {
    "metadata": {
        "name": "data",
        "namespace": "default",
        "annotations": {"pv.kubernetes.io/bind-completed": "yes"},
    },
    "spec": {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
        "volumeName": "data",
    },
}


def advice(world, key=(SCHEDULES, "", "main")):
    """Return the proposed commands by the reasons of an object's problems."""
    context = DiagnosisContext(world.cache, world.now)
    problems = context.rules.examine(context, world.cache.get(*key)).lasting()
    return {p.reason: [line for step in p.steps for line in step.commands] for p in problems}


def alerts(world, key):
    context = DiagnosisContext(world.cache, world.now)
    problems = context.rules.examine(context, world.cache.get(*key)).lasting()
    return [problem.reason for problem in problems if not problem.is_quiet]


async def change_backup(world, change):
    await world.change(BACKUPS, world.all(BACKUPS, "")[-1].metadata.name, change, "status")
    await world.settle()


async def test_only_a_good_backup_ends_a_failure():
    await take(world := await hourly(await World().boot()))
    await take(world, phase="Failed")
    failed = world.all(BACKUPS, "")[-1].metadata.name
    await world.delete(BACKUPS, failed, drop_finalizer=backups.FINALIZER)
    world.start(BackupScheduleController())
    await world.settle()
    assert advice(world) == {"BackupFailed": [CREATE]}
    await world.wait(HOUR_S)
    assert list(advice(world).values()) == [[]]
    await finish(world)
    assert advice(world) == {}


@pytest.mark.parametrize(
    ("namespace", "command"),
    [
        ("default", "holdfast backup create main-again --repository=main --namespaces=default"),
        ("misspelled", "holdfast backup delete main"),
    ],
)
async def test_a_failed_backup_is_repeated_only_if_its_namespace_exists(namespace, command):
    world = await World().boot()
    await write(world, BACKUPS, {"repository": "main", "namespaces": [namespace]})
    await finish(world, "Failed")
    assert advice(world, (BACKUPS, "", "main")) == {"BackupFailed": [command]}


async def test_a_missed_backup_is_noticed_without_the_controller():
    await take(world := await hourly(await World().boot()))
    world.now += HOUR_S + 10
    assert advice(world) == {}
    world.now += 50
    assert advice(world) == {"BackupMissed": [CREATE]}


async def test_a_skipped_claim_and_a_missing_repository_are_problems():
    await take(world := await hourly(await World().boot()))
    await change_backup(world, lambda item: item.status.skipped.add(claim="a", reason="Lost"))
    assert advice(world) == {"BackupIncomplete": []}
    await world.delete(REPOSITORIES, "main")
    await world.settle()
    assert advice(world) == {"RepositoryMissing": [], "BackupIncomplete": []}


async def test_an_inconsistent_scheduled_backup_is_an_alert_and_no_success():
    await take(world := await hourly(await World().boot()))
    good = world.get(SCHEDULES, "main").status.lastSuccessfulBackup
    await take(world)
    await change_backup(world, lambda item: item.status.volumes.add(claim="a", warning="changed"))
    assert world.get(SCHEDULES, "main").status.lastSuccessfulBackup == good
    assert alerts(world, (SCHEDULES, "", "main")) == ["BackupIncomplete"]
    await take(world)
    assert advice(world) == {}


async def test_an_incomplete_manual_backup_is_an_alert_until_a_good_one_follows():
    await write(world := await World().boot(), BACKUPS, {"repository": "main"}, name="first")
    await finish(world)
    await change_backup(world, lambda item: item.status.omitted.add(reason="Unsaved"))
    assert alerts(world, (BACKUPS, "", "first")) == ["BackupIncomplete"]
    await write(world, BACKUPS, {"repository": "main"}, name="second")
    await finish(world)
    assert alerts(world, (BACKUPS, "", "first")) == []


async def test_data_without_a_backup_is_an_alert_that_no_file_and_no_other_schedule_ends():
    def causes():
        context = DiagnosisContext(world.cache, world.now)
        problems = coverage_health.diagnose(context)["backups"].lasting()
        return [problem.cause for problem in problems if not problem.is_quiet]

    world = await World().boot()
    await world.create(CLAIMS, BOUND_CLAIM)
    await world.change(CLAIMS, "data", lambda c: setattr(c.status, "phase", "Bound"), "status")
    assert causes() == []
    world.now += 2 * backups.FIRST_S
    await annotate(world, backups.SAVED_ANNOTATION, times.time_text(int(world.now)))
    template = {"repository": "main", "namespaces": ["kube-system"]}
    await write(world, SCHEDULES, {"schedule": "@daily", "template": template})
    assert causes() == ["the data of the namespace default is in no good backup"]

    await write(world, BACKUPS, {"repository": "main"})
    await finish(world)
    await change_backup(world, lambda b: b.status.volumes.add(namespace="default", claim="data"))
    assert causes() == []
    world.now += backups.OLD_S + 1
    assert "the newest good backup of the data" in causes()[0]
    waiver = {backups.CLAIM_ANNOTATION: "false"}
    await world.change("namespaces", "default", lambda n: n.metadata.annotations.update(waiver))
    assert causes() == []


async def test_a_cluster_without_backups_is_listed_unless_it_needs_none():
    world = await World().boot()
    context = DiagnosisContext(world.cache, world.now + 2 * backups.FIRST_S)
    (problem,) = coverage_health.diagnose(context)["backups"].lasting()
    assert problem.is_quiet and "backup save" in problem.steps[0].commands[0]
    await annotate(world, backups.CLAIM_ANNOTATION, "false")
    assert not coverage_health.diagnose(context)


async def test_a_lost_secret_is_reported_while_its_pods_still_run():
    world, web = await manifests.running_world(), manifests.workload("web")
    key = DEPLOYMENTS, "default", "web"
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] = [{"secretRef": {"name": "db"}}]
    await world.create("secrets", {"metadata": manifests.metadata("db")})
    await world.create(DEPLOYMENTS, web)
    await manifests.settle(world)
    await world.wait(60)
    assert advice(world, key) == {}
    await world.delete("secrets", "db")
    assert advice(world, key) == {"ConfigurationMissing": []}
    await write(world, BACKUPS, {"repository": "main"})
    await finish(world)
    await change_backup(world, lambda item: item.status.namespaces.append("default"))
    command = "holdfast restore main --or-earlier -n default --only secret/db"
    assert advice(world, key) == {"ConfigurationMissing": [command]}


async def test_a_password_stays_while_a_repository_uses_it():
    world, reference = await World().boot(), {"namespace": "vault", "name": "restic"}
    await world.create("namespaces", {"metadata": {"name": "vault"}})
    secret = await world.create("secrets", {"metadata": reference, "stringData": {"password": "a"}})
    await write(world, REPOSITORIES, REPOSITORY | {"secretRef": reference})
    accidents = (
        Intent(IntentVerb.UPDATE, "secrets", "vault", "restic", type(secret)(metadata=reference)),
        Intent(IntentVerb.DELETE, "secrets", "vault", "restic"),
        Intent(IntentVerb.DELETE, "namespaces", "", "vault"),
    )
    for intent in accidents:
        with pytest.raises(ApiError, match="holdfast backup repository remove main"):
            await world.do(intent)
    await world.delete(REPOSITORIES, "main")
    await world.do(*accidents)


async def test_the_objects_of_a_standby_stay_as_long_as_it_does():
    await write(world := await World().boot(), standbys.RESOURCE, {"repository": "main"})
    uid = world.get(standbys.RESOURCE, "main").metadata.uid
    owner = {"apiVersion": "holdfast.dev/v1", "kind": "Standby", "name": "main", "uid": uid}
    metadata = {"namespace": "kube-system", "name": "part", "ownerReferences": [owner]}
    await world.create("secrets", {"metadata": metadata, "type": standbys.STASH_TYPE})
    deletion = Intent(IntentVerb.DELETE, "secrets", "kube-system", "part")
    with pytest.raises(ApiError, match="holdfast standby stop main"):
        await world.do(deletion)
    await world.delete(standbys.RESOURCE, "main")
    await world.do(deletion)
