"""`why` leads from lost data to its backup, and from a restore to backups that go on."""

import pytest

from holdfast.api.backups.v1.backups_pb2 import BackupRepository, BackupSchedule
from holdfast.api.core.v1.core_pb2 import Namespace
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BACKUPS, REPOSITORIES, SCHEDULES
from holdfast.api.features.backups.restore import resumption
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.objects.storage import claims, directories
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from tests.support.backup_objects import REPOSITORY, SNAPSHOT, backup, finish, write
from tests.support.world import World

RESTORED = {RESTORED_FROM: "night"}
CLAIM, POD = (claims.CLAIMS, "default", "data"), ("pods", "default", "db")


def commands(world, key, permits=permit_all):
    context = DiagnosisContext(world.cache, world.now, permits)
    problems = context.rules.examine(context, world.cache.get(*key), [world.cache.get(*POD)])
    return [*{line for p in problems.problems for step in p.steps for line in step.commands}]


async def back_up(world, name, **volume):
    await world.wait(10)
    await write(world, BACKUPS, {"repository": "main"}, name=name)
    await finish(world)
    fields = {"namespace": "default", "claim": "data", "snapshot": SNAPSHOT} | volume
    await world.change(BACKUPS, name, lambda item: item.status.volumes.add(**fields), "status")


async def database():
    """Return a cluster with a pod and its claim, of which only the backup "good" has good files."""
    world = await World().boot()
    await world.node()
    await back_up(world, "earlier-claim")
    await world.wait(10)
    size = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    annotations = {claims.BIND_COMPLETED: "yes"}
    metadata = {"namespace": "default", "name": "data", "annotations": annotations}
    await world.create(claims.CLAIMS, {"metadata": metadata, "spec": size | {"volumeName": "pv"}})
    await world.change(
        claims.CLAIMS, "data", lambda c: setattr(c.status, "phase", "Bound"), "status"
    )
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "local": {"path": "pv"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        "claimRef": {"namespace": "default", "name": "data"},
    }
    await world.create(
        claims.VOLUMES,
        {
            "metadata": {"name": "pv", "annotations": {claims.PROVISIONED_BY: claims.LOCAL}},
            "spec": spec,
        },
    )
    pod = {
        "nodeName": "n1",
        "containers": [{"name": "db", "image": "db"}],
        "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    await world.create("pods", {"metadata": {"namespace": "default", "name": "db"}, "spec": pod})
    await back_up(world, "good")
    await back_up(world, "torn", warning="files changed")
    await back_up(world, "other", claim="other")
    return world


async def test_a_lost_directory_leads_to_the_newest_good_backup_of_its_claim():
    def fail_to_mount(pod):
        waiting = pod.status.containerStatuses.add(name="db").state.waiting
        waiting.reason = "ContainerCreating"
        waiting.message = (
            f'MountVolume.SetUp failed for volume "v" : {directories.missing_text("pv")}'
        )

    world = await database()
    assert commands(world, CLAIM) == []
    await world.change("pods", "db", fail_to_mount, "status")
    command = "holdfast restore good -n default --claim data --replace-data"
    assert commands(world, POD) == commands(world, CLAIM) == [command]
    assert commands(world, POD, lambda verb, *_: verb == "get") == []


async def test_so_do_a_lost_node_and_a_deleted_claim():
    world, command = await database(), "holdfast restore good -n default --claim data"
    await world.delete("nodes", "n1")
    assert commands(world, CLAIM) == [f"{command} --replace-data"]
    await world.delete(claims.CLAIMS, "data", drop_finalizer=claims.CLAIM_PROTECTION)
    assert command in commands(world, POD)


def setup(*later, **annotations):
    """Return a cluster that was restored at the time 5, with the repository under another name."""
    metadata = {"annotations": RESTORED | annotations, "creationTimestamp": {"seconds": 5}}
    spec = {"suspend": True, "template": {"repository": "main"}}
    offer = RESTORED | {backups.OFFER: "main"}
    stored = [backup("night", 1, {"repository": "added"}), *later]
    return resumption.BackupSetup(
        "new",
        {"added": BackupRepository(spec={"readOnly": True}), "own": BackupRepository()},
        {item.metadata.name: item for item in stored},
        [BackupSchedule(metadata=metadata | {"name": "nightly"}, spec=spec)],
        [Namespace(metadata=metadata | {"name": "shop", "annotations": offer})],
    )


def test_schedules_and_offers_get_the_repository_under_its_present_name():
    resumed = resumption.Resumption(["added"], {"nightly": "added"}, {"shop": "added"})
    assert resumption.plan(setup()) == resumed
    assert not resumption.plan(setup(**{resumption.WAS_SUSPENDED: "true"})).schedules
    with pytest.raises(ApiError, match='no repository "absent"'):
        resumption.plan(setup(), "absent")


def test_the_repository_of_an_original_that_still_runs_is_left_alone():
    restored = setup(backup("later", 9, {"repository": "added"}))
    for repository in ("", "added"):
        with pytest.raises(ApiError, match="the original cluster has written"):
            resumption.plan(restored, repository)
    resumed = resumption.Resumption([], {"nightly": "own"}, {"shop": "own"})
    assert resumption.plan(restored, "own") == resumed


@pytest.mark.parametrize(
    ("saved", "metadata", "stays"),
    [(False, {}, False), (True, {}, True), (True, {"annotations": RESTORED}, False)],
)
def test_only_a_schedule_that_a_user_had_suspended_stays_so(saved, metadata, stays):
    tree = {"metadata": {"annotations": {}}}
    resumption.record_suspension(tree, {"metadata": metadata, "spec": {"suspend": saved}})
    assert bool(tree["metadata"]["annotations"]) == stays


async def test_each_schedule_and_team_that_waits_is_reported_beside_an_active_schedule():
    world = await database()
    await write(world, REPOSITORIES, REPOSITORY | {"readOnly": True})
    spec = {"schedule": "@daily", "template": {"repository": "main"}}
    await write(world, SCHEDULES, spec, name="active")
    metadata = {"name": "restored", "annotations": RESTORED}
    await world.create(SCHEDULES, {"metadata": metadata, "spec": spec | {"suspend": True}})
    offer = RESTORED | {backups.OFFER: "main"}
    await world.change("namespaces", "default", lambda n: n.metadata.annotations.update(offer))
    for key in ((SCHEDULES, "", "restored"), ("namespaces", "", "default")):
        assert commands(world, key) == ["holdfast backup resume"]
