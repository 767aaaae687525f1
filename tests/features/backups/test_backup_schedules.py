"""Test how schedules create and expire backups, and what they report."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRetention
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backup_retention, backups
from holdfast.api.features.backups.backups import BACKUPS, REPOSITORIES, SCHEDULES
from holdfast.api.identity import for_controller
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims
from holdfast.control.features.backups.lifecycle import (
    BackupScheduleController,
)
from holdfast.control.features.backups.plan import plan_remarks
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.support.backup_objects import (
    HOUR_S,
    JANE,
    backup,
    deleted,
    finish,
    grant,
    hourly,
    take,
    write,
)
from tests.support.world import World

CLAIM = {"namespace": "shop", "claim": "data"}
STATUSES: dict[str, dict[str, Any]] = {
    "g": {},
    "f": {"phase": "Failed"},
    "r": {"phase": "Running"},
    "d": {"conditions": [{"type": "Verified", "status": "False", "message": "damaged"}]},
    "v": {"volumes": [CLAIM]},
    "s": {"skipped": [CLAIM | {"reason": "NotMounted"}]},
    "x": {"skipped": [CLAIM | {"reason": "Excluded"}]},
}
"""Good, failed, running, damaged, and good with a claim's volume, skipped or excluded."""


@pytest.mark.parametrize(
    ("history", "retention", "expired"),
    [
        ("gggg", {"count": 2}, "01"),
        ("gggg", {"maxAgeSeconds": 25}, "01"),
        ("gggg", {"count": 3, "maxAgeSeconds": 25}, "01"),
        ("gggg", {"count": 1, "maxAgeSeconds": 999}, "012"),
        ("gg", {"maxAgeSeconds": 1}, "0"),
        ("gffffr", {"count": 1, "maxAgeSeconds": 1}, "1"),
        ("fgf", {"count": 5}, "0"),
        ("gdd", {"count": 1}, ""),
        ("dg", {"count": 2}, ""),
        ("dgg", {"count": 2}, "0"),
        ("vvss", {"count": 1}, "02"),
        ("vvss", {"maxAgeSeconds": 1}, "02"),
        ("vvxx", {"count": 1}, "012"),
    ],
)
def test_retention(history: str, retention: dict[str, int], expired: str) -> None:
    """The backups are named by their position, and are ten seconds apart."""
    taken = [backup(str(n), 100 + 10 * n, **STATUSES[letter]) for n, letter in enumerate(history)]
    result = backup_retention.apply(BackupRetention(**retention), taken, 100 + 10 * len(history))
    assert "".join(sorted(item.metadata.name for item in result.expired)) == expired


@pytest.mark.parametrize(
    ("later", "retention", "expired"),
    [
        (0, {"count": 2}, ""),
        (0, {"maxAgeSeconds": 1}, ""),
        (1, {"count": 2}, ""),
        (2, {"count": 2}, "0123"),
    ],
)
def test_backups_that_may_share_damage_displace_none(
    later: int, retention: dict[str, int], expired: str
) -> None:
    """The second of four backups is found damaged, and then `later` more are taken."""
    history = [backup(str(n), 100 + 10 * n, namespaces=["shop"]) for n in range(4 + later)]
    conditions.set_condition(
        history[1].status.conditions, backups.VERIFIED, "False", 135, "", "bad"
    )
    result = backup_retention.apply(BackupRetention(**retention), history, 200)
    assert "".join(sorted(item.metadata.name for item in result.expired)) == expired


def health(world: World) -> str:
    return conditions.condition(world.get(SCHEDULES, "main").status.conditions, "Healthy").reason


async def test_a_schedule_takes_one_backup_at_a_time_and_reports_it() -> None:
    world = await hourly(await World().boot())
    assert (deleted(world), health(world)) == ([], "NoBackupYet")
    await world.wait(5 * HOUR_S)
    world.start(BackupScheduleController())
    await world.wait(HOUR_S)
    assert (deleted(world), health(world)) == ([False], "Overdue")
    await finish(world)
    assert (deleted(world), health(world)) == ([False, False], "UpToDate")
    await finish(world, "Failed")
    assert health(world) == "BackupFailed"
    first = world.all(BACKUPS, "")[0].metadata.name
    assert (
        world.get(SCHEDULES, "main").status.lastSuccessfulBackup == first == "main-20270115-130000"
    )


async def test_the_time_zone_applies() -> None:
    world = await hourly(await World().boot(), schedule="0 18 * * *", timeZone="Asia/Tokyo")
    assert world.get(SCHEDULES, "main").status.nextScheduleTime.seconds == world.now + HOUR_S


async def test_another_clusters_backups_neither_expire_nor_count() -> None:
    world = await hourly(await World().boot())
    await world.wait(HOUR_S)

    def disown(message: Backup) -> None:
        message.status.phase, message.status.cluster = "Completed", "another"

    await world.change(BACKUPS, world.all(BACKUPS, "")[0].metadata.name, disown, "status")
    await take(world, 3)
    assert deleted(world) == [False, True, False, False]


async def test_a_name_that_is_taken_does_not_prevent_a_backup() -> None:
    world = await hourly(await World().boot())
    await write(world, BACKUPS, {"repository": "main"}, name="main-20270115-090000")
    await world.wait(HOUR_S)
    assert [item.spec.schedule for item in world.all(BACKUPS, "")] == ["", "main"]


@pytest.mark.parametrize("saved_claim", ["data", "other"])
async def test_expiry_waits_only_for_a_claim_that_can_be_filled(saved_claim: str) -> None:
    world = await hourly(await World().boot())
    await take(world, 2)
    name = world.all(BACKUPS, "")[0].metadata.name
    await world.change(
        BACKUPS,
        name,
        lambda item: item.status.volumes.add(namespace="default", claim=saved_claim, snapshot="a"),
        "status",
    )
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
        "dataSourceRef": {"apiGroup": "holdfast.dev", "kind": "Backup", "name": name},
    }
    metadata = {"name": "data", "namespace": "default"}
    await world.create(claims.CLAIMS, {"metadata": metadata, "spec": spec})
    await take(world)
    assert deleted(world) == [saved_claim != "data", False, False]
    await world.delete(claims.CLAIMS, "data")
    await world.wait(60)
    assert deleted(world) == [True, False, False]


async def test_a_suspended_schedule_does_nothing_and_plan_shows_what_would_expire() -> None:
    world = await hourly(await World().boot())
    await take(world, 2)

    def change(schedule: Any) -> None:
        schedule.spec.retention.count, schedule.spec.suspend = 1, not schedule.spec.suspend

    await world.change(SCHEDULES, "main", change)
    await take(world, 2)
    assert (deleted(world), health(world)) == ([False, False], "Suspended")
    await world.change(SCHEDULES, "main", change)
    remarks = plan_remarks(DiagnosisContext(world.cache, world.now), [(SCHEDULES, "", "main")])
    assert list(remarks) == [
        "backupschedule/main: its next backup would start at once",
        "backupschedule/main: it would delete 1 backup: main-20270115-090000",
    ]


async def test_removing_the_schedule_or_the_repository_deletes_no_data() -> None:
    world = await hourly(await World().boot())
    await take(world, 2)
    await world.delete(SCHEDULES, "main")
    await world.settle()
    assert deleted(world) == [False, False]
    await world.delete(REPOSITORIES, "main")
    await world.settle(check=lambda: None if not any(deleted(world)) else pytest.fail("deleting"))
    assert deleted(world) == []


async def test_a_schedule_goes_on_without_the_permissions_of_its_creator() -> None:
    world = await World().boot()
    await grant(world, "secrets", "list")
    await grant(world, "pods/exec", "create")
    await take(await hourly(world, JANE))
    assert world.all(BACKUPS, "")[0].status.creator.username == JANE.name
    await world.delete("rolebindings.rbac.authorization.k8s.io", "list")
    world.writer = for_controller(BackupScheduleController.name)
    await take(world)
    assert (deleted(world), health(world)) == ([False, False], "UpToDate")
    assert not world.all(BACKUPS, "")[1].status.creator.groups, "it could save the CA's key"


async def test_deleting_a_completed_backup_needs_a_confirmation() -> None:
    world = await hourly(await World().boot())
    await take(world)
    await take(world, phase="Failed")
    completed, failed = (item.metadata.name for item in world.all(BACKUPS, ""))
    with pytest.raises(ApiError, match=f"holdfast backup delete {completed}"):
        await world.delete(BACKUPS, completed)
    await world.delete(BACKUPS, failed)
    assert deleted(world) == [False, True]
    confirmation = {backups.DELETE_DATA: "true"}
    await world.change(
        BACKUPS, completed, lambda item: item.metadata.annotations.update(confirmation)
    )
    await world.delete(BACKUPS, completed)
    assert deleted(world) == [True, True]


async def test_a_jump_of_the_clock_expires_nothing_and_its_correction_stops_nothing() -> None:
    world = await hourly(await World().boot(), retention={"maxAgeSeconds": 24 * HOUR_S})
    await take(world, 3)
    for jump_days in (400, -400):
        before = len(deleted(world))
        world.now += jump_days * 24 * HOUR_S
        world.start(BackupScheduleController())
        await take(world, 2)
        assert len(deleted(world)) > before and not any(deleted(world))
