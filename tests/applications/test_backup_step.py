"""A release command runs only after its backup, and an undo offers the right one."""

import pytest

from holdfast.api.features.backups import backups
from holdfast.applications.commands.releases import data_offers
from holdfast.applications.model.records import ReleasePhase
from tests.support.backup_objects import REPOSITORY, finish, offer, write
from tests.support.releases import Shop, services


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await write(shop.world, backups.REPOSITORIES, REPOSITORY)
    await offer(shop.world, "main")
    await shop.deploy(services())
    await shop.finish()
    return shop


async def begin(shop):
    await shop.deploy(services(f"app:{len(shop.history) + 1}", release="migrate", backup=True))


async def migrate(shop, result="Succeeded"):
    await begin(shop)
    await finish(shop.world)
    await shop.world.wait(2)
    await shop.end_command(result)
    return await shop.finish()


def offered(shop, number=0):
    found = data_offers.offer_for(shop.history, number)
    return found.number, [release.status.number for release in found.releases]


async def test_the_command_waits_for_one_backup_whoever_leads(shop):
    await begin(shop)
    for _ in range(2):
        shop.change_leader()
        await shop.world.wait(20)
    (backup,) = shop.world.all(backups.BACKUPS, "")
    assert backups.pause_limit_s(backup.spec) and not shop.command_pods()
    await finish(shop.world)
    await shop.world.wait(2)
    await shop.end_command("Succeeded")
    status = await shop.finish()
    assert (status.phase, status.backup) == (ReleasePhase.SUCCEEDED, backup.metadata.name)


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("offer", "must first offer"),
        ("failure", "the disk is full"),
        ("changes", "is inconsistent"),
        ("host path", "named volume"),
    ],
)
async def test_no_command_runs_without_a_good_backup(shop, fault, message):
    if fault == "offer":
        await offer(shop.world, "")
    await begin(shop)
    defects = {
        "changes": lambda item: item.status.volumes.add(claim="any", warning="files changed"),
        "host path": lambda item: item.status.omitted.add(data="./data", reason="Unsaved"),
    }
    if fault in defects:
        name = shop.history[-1].status.backup
        await shop.world.change(backups.BACKUPS, name, defects[fault], "status")
    await finish(shop.world, "Failed" if fault == "failure" else "Completed")
    status = await shop.finish()
    assert status.phase == ReleasePhase.FAILED and message in status.message
    assert not shop.command_pods() and offered(shop, 1) == (1, [])


async def test_the_backups_of_releases_displace_only_each_other(shop):
    for number in range(backups.TEAM_KEPT_MAX + 2):
        labels = {backups.TEAM_LABEL: "default"} | (
            {backups.RELEASE_LABEL: "true"} if number else {}
        )
        metadata = {"name": f"old-{number}", "labels": labels}
        await shop.world.create(
            backups.BACKUPS, {"metadata": metadata, "spec": {"repository": "main"}}
        )
    await finish(shop.world)
    await begin(shop)
    await shop.world.wait(2)
    gone = filter(backups.is_deleted, shop.world.all(backups.BACKUPS, ""))
    assert [item.metadata.name for item in gone] == ["old-1"] and shop.history[-1].status.backup


async def test_an_undo_offers_the_data_on_which_the_earlier_code_last_ran(shop):
    await migrate(shop, "Failed")
    assert offered(shop) == (1, [2])
    await migrate(shop, "Failed")
    assert offered(shop) == (1, [3, 2])
    await migrate(shop)
    assert offered(shop) == (1, [4, 2, 3])
    await migrate(shop)
    assert (offered(shop), offered(shop, 1)) == ((4, [5]), (1, [4, 2, 3, 5]))
    await shop.deploy(services("app:5", color="blue"))
    assert offered(shop) == (5, [])
    assert "app undo 4 --restore-data" in data_offers.missing_backup(shop.history, "").message
