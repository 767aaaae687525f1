"""The roles of services and the uses of volumes: how they are decided, shown, kept and read."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.commands.releases.release_text import plan_lines
from holdfast.applications.model import records, roles
from tests.applications.watched import DATA, ERROR, GOOD, PROBE, WatchedShop, service, site
from tests.support.releases import Shop, describe

HOSTS = {"hosts": ["shop.test"], "issuer": "none"}
SERVED, MIGRATES = {"x-holdfast": HOSTS}, {"x-holdfast": {"release": "migrate"}}
UPLOADS = {"volumes": ["uploads:/uploads"]}
NGINX = {"image": "nginx:1", **SERVED}
IMAGES = {
    "built/db": {"ports": [5432], "volumes": ["/data"]},
    "built/cms": {"ports": [80], "volumes": ["/uploads"]},
    "nextcloud:30": {"ports": [9000], "volumes": ["/data"]},
    "certbot/certbot": {"volumes": ["/data"]},
}


def decided(described: dict[str, Any], **volumes: Any) -> roles.ApplicationRoles:
    """Images below built/ are built here, and `IMAGES` has what a node would find in them."""
    spec = describe(described, volumes={"data": None, "uploads": None, **volumes}).spec
    for each in spec.services:
        each.resolvedImage.MergeFrom(type(each.resolvedImage)(**IMAGES.get(each.image, {})))
        if each.image.startswith("built/"):
            each.build.code = "."
    return roles.decide(spec)


@pytest.mark.parametrize(
    ("described", "expected"),
    [
        pytest.param(
            {
                "proxy": NGINX | UPLOADS,
                "app": {"image": "built/app", **UPLOADS},
                "db": {"image": "built/db", **DATA},
                "cache": {"image": "redis:7"},
            },
            {"proxy": "Other", "app": "Code", "db": "Data", "cache": "Other"},
            id="a built database has the port of its base image",
        ),
        pytest.param(
            {"cms": {"image": "built/cms", **UPLOADS}},
            {"cms": "Code"},
            id="a VOLUME in the team's image is no data",
        ),
        pytest.param(
            {
                "web": {"image": "app:1", "depends_on": ["store"], **MIGRATES},
                "store": {"image": "built/store", **DATA},
            },
            {"web": "Code", "store": "Data"},
            id="a release command shows the database",
        ),
        pytest.param(
            {
                "proxy": NGINX | {"depends_on": ["api"]},
                "api": {"image": "example.test/team/api:2", **UPLOADS},
                "jobs": {"image": "example.test/team/jobs:2"},
                "backup": {"image": "others/backup:1", **UPLOADS},
                "search": {"image": "others/search:1", **DATA},
            },
            {"proxy": "Other", "api": "Code", "jobs": "Code", "backup": "Other", "search": "Data"},
            id="images from CI behind a proxy",
        ),
        pytest.param(
            {
                "api": {"image": "team/api:sha-3f2a9c1", **UPLOADS},
                "queue": {"image": "others/queue:20250101", **DATA},
            },
            {"api": "Code", "queue": "Data"},
            id="a commit as the tag",
        ),
        pytest.param(
            {
                "proxy": NGINX | {"depends_on": ["cloud"]} | DATA,
                "cloud": {"image": "nextcloud:30", **DATA},
                "certbot": {"image": "certbot/certbot", **DATA},
            },
            {"proxy": "Other", "cloud": "Data", "certbot": "Data"},
            id="someone else's image with a VOLUME",
        ),
        pytest.param(
            {
                "web": {"image": "tools:1", **MIGRATES},
                "db": {"image": "tools:1", "command": "/usr/bin/postgres", **DATA},
            },
            {"web": "Code", "db": "Data"},
            id="a database in the image of the code",
        ),
        pytest.param(
            {
                "db": {"image": "postgres:17", "x-holdfast": {"role": "other"}, **DATA},
                "web": {"image": "built/app", "x-holdfast": {"role": "data"}},
            },
            {"db": "Other", "web": "Data"},
            id="the file overrules the evidence",
        ),
    ],
)
def test_roles(described, expected):
    assert decided(described).services == expected


def test_uses():
    code = {"image": "built/app", **UPLOADS}
    described = {"web": code, "db": {"image": "postgres", **DATA}, "dump": {"image": "x", **DATA}}
    assert decided(described).volumes == {"shop-data": "Data", "shop-uploads": "Data"}
    assert decided(described | {"worker": code}).volumes["shop-uploads"] == "Files"
    stated = {"x-holdfast": {"use": "assets"}}
    assert decided(described, uploads=stated).volumes["shop-uploads"] == "Assets"


def test_an_unknown_role_is_refused():
    with pytest.raises(ApiError, match=r"web\.x-holdfast\.role: must be one of code, data, other"):
        describe({"web": {"image": "app", "x-holdfast": {"role": "database"}}})


def decisions(shop: Shop) -> list[str]:
    lines = map(str.strip, plan_lines(shop.releases[-1]))
    return [line for line in lines if line.startswith(("Roles:", "Volumes:"))]


async def test_a_plan_shows_the_roles_once_and_then_each_change():
    shop, described = await Shop.create(), {"web": site("app:1"), "db": service("db:1", **DATA)}
    await shop.deploy(described, unwatched=True)
    await shop.finish()
    await shop.deploy(described)
    await shop.finish()
    assert decisions(shop) == ["Roles: web (code); db (data)", "Volumes: shop-data (data)"]
    assert dict(shop.application.status.roles) == {"web": "Code", "db": "Data"}
    assert not any(each.resolvedRole for each in shop.application.spec.services)

    described["web"] = site("app:2")
    await shop.deploy(described)
    await shop.finish()
    assert decisions(shop) == []

    pods = shop.pods()
    await shop.deploy(described | {"db": described["db"] | {"x-holdfast": {"role": "other"}}})
    await shop.finish()
    assert decisions(shop) == ["Roles: db (other)"]
    await shop.deploy(described)
    await shop.finish()
    assert decisions(shop) == ["Roles: db (data)"] and shop.pods() == pods


async def test_a_role_stays_when_a_new_image_has_other_evidence():
    shop = await WatchedShop.running_well({"web": site("app:1", **DATA)})
    shop.world.images.known["app:2"] = PulledImage(volumes=["/data"])
    await shop.deploy({"web": site("app:2", **DATA)})
    await shop.finish()
    assert dict(shop.application.status.roles) == {"web": "Code"}


async def test_a_record_without_roles_opens_with_them():
    shop = await WatchedShop.running_well({"web": site("app:1"), "db": service("db:1", **DATA)})
    record, release = shop.record, shop.releases[-1]
    spec = record.description.spec
    expected = [each.resolvedRole for each in spec.services]
    for each in spec.services:
        each.ClearField("resolvedRole")
    stored = records.store(record, release)
    old = type(release)()
    old.status.recordSecrets.extend(each.metadata.name for each in stored.secrets)
    old.status.recordDigest = stored.digest
    opened = records.load(old, {each.metadata.name: each for each in stored.secrets})
    assert (
        [s.resolvedRole for s in opened.description.spec.services] == expected == ["Data", "Code"]
    )


async def test_a_rollback_takes_back_code_with_a_volume_behind_a_proxy():
    def described(tag: int) -> dict[str, Any]:
        api = service(f"example.test/team/api:{tag}", **DATA)
        return {"web": site("nginx:1", depends_on=["api"]), "api": api}

    shop = await WatchedShop.running_well(described(1))
    await shop.visit(20, GOOD)
    await shop.deploy(described(2))
    await shop.visit(25, ERROR)  # Code gets no time to warm up.
    assert shop.last.phase in records.FAILING
    await shop.finish()
    assert shop.images("api") == ["example.test/team/api:1"]


async def test_other_code_from_ci_starts_after_the_release_command():
    def described(tag: int) -> dict[str, Any]:
        return {
            "api": service(f"example.test/team/api:{tag}", **MIGRATES),
            "jobs": service(f"example.test/team/jobs:{tag}"),
            "cache": service(f"others/cache:{tag}"),
        }

    shop = await Shop.create()
    await shop.deploy(described(1))
    started = {pod.spec.containers[0].name for pod in shop.pods() if pod not in shop.command_pods()}
    assert started == {"cache"}


@pytest.mark.parametrize(("crashes", "image"), [(1, "db:1"), (2, "db:2")])
async def test_the_newer_image_returns_if_the_older_cannot_open_the_data(crashes, image):
    def described(tag: int) -> dict[str, Any]:
        return {"web": site("app:1"), "db": service(f"db:{tag}", **DATA, **PROBE)}

    shop = await WatchedShop.running_well(described(1))
    started = shop.world.running
    shop.world.running = lambda entry: started(entry, "False")
    await shop.deploy(described(2))
    await shop.crash("db")
    assert (shop.last.phase, shop.images("db")) == ("RollingBack", ["db:1"])
    shop.world.running = started
    for _ in range(crashes):
        await shop.crash("db")
        await shop.world.wait(1)
    await shop.set_ready("db", True)
    status = await shop.finish(changes_leader=True)
    assert (status.phase, shop.images("db")) == ("Failed", [image])
    assert shop.application.spec.services[0].image == image
    assert any("keeps its new image" in each for each in status.warnings) == (image == "db:2")


@pytest.mark.parametrize(
    ("code", "volume", "options", "image"),
    [
        pytest.param("app:2", "data", {}, "db:2", id="it takes back code"),
        pytest.param("app:1", "data", {}, "db:1", id="it is about the database"),
        pytest.param("app:2", "data", {"restoresData": True}, "db:1", id="the data goes back"),
        pytest.param("app:2", "other", {"allowDetach": True}, "db:1", id="the volume goes back"),
    ],
)
async def test_an_undo_of_code_leaves_the_image_that_has_used_the_data(
    code, volume, options, image
):
    shop, volumes = await Shop.create(), {"data": None, "other": None}
    for web, db, name in (("app:1", "db:1", "data"), (code, "db:2", volume)):
        described = {"web": site(web), "db": service(db, volumes=[f"{name}:/data"])}
        await shop.deploy(describe(described, volumes=volumes), allowDetach=True)
        await shop.finish()
    await shop.undo(**options)
    status = await shop.finish()
    assert status.phase == "Succeeded"
    assert {s.name: s.image for s in status.spec.services} == {"web": "app:1", "db": image}
    assert any("db keeps" in each for each in status.warnings) == (image == "db:2")
