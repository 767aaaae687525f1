"""The history is what ran: what an undo and a rollback return to, and what they leave alone."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.applications.commands.releases import data_offers
from holdfast.applications.commands.releases.release_text import plan_lines
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.controller.dashboard.summary import _describe_releases
from holdfast.applications.model import overrides, records
from holdfast.applications.operations import operations
from tests.support.backup_objects import REPOSITORY, finish, offer, write
from tests.support.releases import Shop, describe, services

GOOD = ["app:1 red"] * 3


@pytest.fixture
async def shop():
    """A shop with the good release 1 and the bad release 2."""
    shop = await Shop.create()
    for image in ("app:1", "app:2"):
        await ended(shop, shop.deploy(services(image)))
    return shop


async def ended(shop, requesting):
    name = await requesting
    await shop.finish()
    return shop.status(name)


def add_host(shop, host="new.test", *, redirects=False):
    changed = overrides.adding_host(shop.application.spec, host, redirects=redirects)
    return shop.request(ApplicationReleaseSpec(overrides=changed))


def hosts(shop):
    return sorted(rule.host for each in shop.world.all(INGRESSES) for rule in each.spec.rules)


async def test_an_undo_keeps_the_hosts_that_were_added_since_unless_it_is_told_not_to(shop):
    await ended(shop, add_host(shop))
    await ended(shop, add_host(shop, "www.test", redirects=True))
    await ended(shop, shop.undo(1))
    assert (shop.running, hosts(shop)) == (GOOD, ["new.test", "shop.test", "www.test"])
    assert (await ended(shop, shop.deploy(services()))).phase == "Unchanged"
    await ended(shop, shop.undo(1, allowHostRemoval=True))
    assert hosts(shop) == ["shop.test"]


async def test_an_undo_keeps_a_host_of_the_file_which_an_older_file_then_cannot_drop(shop):
    await ended(shop, shop.deploy(services("app:3", hosts=["new.test"]), allowHostRemoval=True))
    await ended(shop, shop.undo(1))
    assert (shop.running, hosts(shop)) == (GOOD, ["new.test", "shop.test"])
    assert "--allow-host-removal" in (await ended(shop, shop.deploy(services()))).message


async def test_an_undo_keeps_a_host_of_a_site():
    shop = await Shop.create()
    await ended(shop, shop.deploy_site("app:1", host="shop.test", issuer="none"))
    await ended(shop, shop.deploy_site("app:2"))
    await ended(shop, add_host(shop))
    await ended(shop, shop.undo(1))
    assert [shop.version_of(pod.spec) for pod in shop.pods()] == ["app:1"]
    assert hosts(shop) == ["new.test", "shop.test"]


async def test_an_undo_asks_before_it_drops_a_host_whose_service_had_none(shop):
    described = services("app:3")
    described["worker"]["x-holdfast"] = {"hosts": ["api.test"], "issuer": "none"}
    await ended(shop, shop.deploy(described))
    assert "no longer serve api.test" in (await ended(shop, shop.undo())).message
    assert (await ended(shop, shop.undo(allowHostRemoval=True))).phase == "Succeeded"


async def test_an_undo_that_would_only_keep_a_host_names_the_release_with_other_code(shop):
    await ended(shop, add_host(shop))
    status = await ended(shop, shop.undo())
    assert status.phase == "Refused" and "release 2, give the number 1" in status.message


@pytest.mark.parametrize(("image", "phase"), [("app:1", "Refused"), ("app:2", "Succeeded")])
async def test_an_undo_of_a_deploy_that_only_stored_values_says_so(image, phase):
    shop = await Shop.create()
    for code, content in (("app:1", "LEVEL=1"), (image, "LEVEL=2")):
        web = {"web": {"image": code, "restart": "always", "env_file": ".env"}}
        described = shop.describe(web, {".env": content}, answer=ValueAnswer.REPLACE)
        await ended(shop, shop.deploy(described))
    status = await ended(shop, shop.undo())
    assert status.phase == phase
    assert ("add --variables restore" in status.message) == (phase == "Refused")


async def test_an_undo_that_was_taken_over_is_offered_and_can_be_returned_to(shop):
    await shop.undo()
    await ended(shop, add_host(shop))
    assert shop.phases[2:] == ["Superseded", "Succeeded"]
    listing = _describe_releases(shop.releases)
    assert listing["previous"] == operations.undoing(shop.history).spec.undo.target == 3
    assert all(each["hasServed"] for each in listing["releases"])
    await ended(shop, shop.deploy(services("app:3")))
    assert (await ended(shop, shop.undo(3))).phase == "Succeeded" and shop.running == GOOD


async def test_an_undo_never_picks_a_release_that_was_undone(shop):
    for spec in (
        ApplicationReleaseSpec(undo=records.undo_of(shop.history)),
        ApplicationReleaseSpec(overrides={"variables": [{"name": "COLOR", "removed": True}]}),
    ):
        await shop.request(spec, settles=False)
    await shop.world.settle(agents=False)
    await shop.finish()
    assert shop.phases[2:] == ["Superseded", "Succeeded"]
    assert records.undo_of(shop.history).target == 1
    with pytest.raises(ApiError, match="3 is not among those that have served: 1, 2, 4"):
        records.undo_of(shop.history, 3)


async def test_an_undo_skips_a_release_that_a_rollback_has_taken_back(shop):
    await shop.deploy(services("app:3"))
    await ended(shop, shop.deploy(services("broken")))
    await ended(shop, shop.deploy(services("app:5")))
    assert records.undo_of(shop.history).target == 2


@pytest.mark.parametrize("adds_host", [False, True])
async def test_a_fix_that_fails_returns_to_the_undo_and_not_to_what_was_undone(shop, adds_host):
    await shop.undo()
    if adds_host:
        await add_host(shop)
    status = await ended(shop, shop.deploy(services("broken")))
    assert (status.phase, status.fallback, shop.running) == ("Failed", 3, GOOD)
    (current,) = (
        each for each in _describe_releases(shop.releases)["releases"] if each["isCurrent"]
    )
    assert current["number"] == shop.application.status.release == (6 if adds_host else 3)
    assert ("new.test" in hosts(shop)) == adds_host


@pytest.mark.parametrize("fault", ["command", "crash"])
async def test_a_rollback_gives_no_pod_a_staged_password(fault):
    def deploy(image, **settings):
        described = services(image, **settings)
        for name in ("web", "db"):
            described[name]["environment"] = {"PASSWORD": "${PASSWORD:?}"}
        return shop.deploy(shop.describe(described))

    shop = await Shop.create()
    await shop.stage({"PASSWORD": b"old"})
    await ended(shop, deploy("app:1"))
    (working,) = shop.pods("web")
    await shop.stage({"PASSWORD": b"unknown to the database"})
    if fault == "command":
        await deploy("app:2", release="migrate")
        await shop.end_command("Failed")
    else:
        await deploy("broken")
    assert (await shop.finish()).phase == "Failed"
    assert [pod.metadata.uid for pod in shop.pods("web")] == [working.metadata.uid]
    assert {shop.variable(name, "PASSWORD") for name in ("web", "db")} == {"old"}
    await ended(shop, shop.request(ApplicationReleaseSpec(overrides={})))
    assert shop.variable("web", "PASSWORD") == "unknown to the database"


def writer_at(shop, moment, name="nightly"):
    backup = Backup(metadata={"name": name}, status={"startTime": {"seconds": int(moment)}})
    return data_offers.writer_of(shop.history, backup, "")


async def test_a_backup_goes_with_the_release_that_ran_when_it_was_taken(shop):
    under_two = shop.world.now
    await shop.world.wait(10)
    await ended(shop, shop.deploy(services("broken")))
    after_rollback = shop.world.now
    await shop.world.wait(10)
    await shop.deploy(services("app:4"))
    unclear = shop.world.now + 1, 1
    await shop.finish()
    moments = under_two, after_rollback, shop.world.now
    assert [writer_at(shop, each) for each in moments] == [2, 2, 4]
    for moment in unclear:
        with pytest.raises(ApiError, match="Give the number of the release"):
            writer_at(shop, moment)


@pytest.mark.parametrize(
    ("needed", "default"), [(["cache"], []), (["cache", "db"], ["shop-cache", "shop-data"])]
)
async def test_no_volume_is_restored_by_default_if_the_database_may_be_another(
    shop, needed, default
):
    await write(shop.world, backups.REPOSITORIES, REPOSITORY)
    await offer(shop.world, "main")
    described = services("app:3", release="migrate", backup=True)
    described["web"] |= {"depends_on": needed, "volumes": ["uploads:/uploads:nocopy"]}
    described["cache"] = described["db"] | {"image": "cache:1", "volumes": ["cache:/data:nocopy"]}
    volumes = {name: {} for name in ("cache", "data", "uploads")}
    await shop.deploy(describe(described, volumes=volumes))
    await finish(shop.world)
    await shop.world.wait(2)
    taken_at = shop.world.now
    await shop.end_command("Succeeded")
    status = await shop.finish()
    saved = [{"claim": f"shop-{name}", "snapshot": "1"} for name in volumes]
    backup = Backup(status={"volumes": saved})
    assert data_offers.default_volumes(shop.history[-1], shop.live, backup) == default
    assert writer_at(shop, taken_at, status.backup) == 2


async def test_a_deploy_removes_a_service_only_if_it_is_told_to(shop):
    newer, own = services("app:2"), services("app:3")
    newer["mailer"], own["reports"] = newer["worker"], own["worker"]
    await ended(shop, shop.deploy(newer))
    status = await ended(shop, shop.deploy(own))
    assert status.phase == "Refused" and shop.pods("mailer")
    assert "remove mailer" in status.message and "--remove-orphans" in status.message
    await ended(shop, shop.deploy(own, allowServiceRemoval=True))
    assert not shop.pods("mailer")


async def test_a_service_that_passes_on_its_host_or_its_volume_is_not_removed(shop):
    described = services("app:2")
    described["www"], described["store"] = described.pop("web"), described.pop("db")
    described["www"]["depends_on"] = ["store"]
    assert (await ended(shop, shop.deploy(described))).phase == "Succeeded"


async def test_a_service_whose_profile_is_not_enabled_is_not_called_unchanged(shop):
    described = services("app:3")
    del described["worker"]
    await ended(shop, shop.deploy(described, inactiveServices=["worker"]))
    assert plan_lines(shop.releases[-1])[-2:] == [
        "  worker  is not updated from the files, because no --profile enables it",
        "  Unchanged: db",
    ]
