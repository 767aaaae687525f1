"""A release keeps every VOLUME, gives mounts to the service's user, and invents no size limit."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.storage import size_limits
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.compose.description import DescribeOptions
from holdfast.applications.model import image_volumes, objects
from tests.applications.compose import compiling
from tests.support import releases
from tests.support.releases import Shop

LOG = "/var/lib/db/log"


async def released(described, **image):
    shop = await Shop.create()
    shop.world.images.known["db:1"] = PulledImage(**image)
    await shop.deploy(described, unwatched=True)
    return shop


@pytest.mark.parametrize("path", [LOG, "/var/cache/db", "/run/db"])
async def test_the_name_of_an_image_s_volume_does_not_matter(path):
    shop = await released({"db": {"image": "db:1"}}, volumes=[path])
    (mount,) = shop.record.description.spec.services[0].mounts
    assert (mount.path, objects.claims_of(shop.live["Deployment", "db"])) == (path, {mount.volume})


@pytest.mark.parametrize("replicas", [1, 2])
async def test_a_service_that_runs_without_that_volume_stays_as_it_is(replicas):
    shop = await released({"db": {"image": "db:1", "scale": replicas}})
    spec = shop.record.description.spec
    spec.services[0].resolvedImage.volumes.append(LOG)
    result = image_volumes.assign(spec, spec, shop.live, {"db"}, allows_detach=False)
    assert (result.spec, result.errors) == (spec, [])
    assert result.unsaved == ({"db": [LOG]} if replicas == 1 else {})


async def test_replicas_get_no_volume_that_a_release_would_erase():
    shop = await released({"db": {"image": "db:1", "scale": 2}}, volumes=[LOG])
    assert "mount a named volume or a tmpfs there" in (await shop.finish()).message
    with pytest.raises(ApiError, match="would erase the anonymous volume"):
        releases.describe({"db": {"image": "db:1", "scale": 2, "volumes": [LOG]}})


@pytest.mark.parametrize(
    ("user", "resolved", "owner"),
    [("1000:50", "", "1000:50"), ("", "472:0", "472:0"), ("", "0:0", ""), ("root", "", "")],
)
async def test_a_key_and_an_empty_folder_belong_to_the_user(tmp_path, user, resolved, owner):
    (tmp_path / "a.key").touch(0o600)
    service = {"image": "db:1", "user": user, "volumes": ["./pg:/pg", "./a.key:/a.key:ro"]}
    compiling.write(tmp_path, {"db": service})
    description = compiling.project(tmp_path, DescribeOptions(pack=str)).description
    description.spec.name = releases.NAME
    shop = await released(description, user=resolved)
    requests = [each for _, each in shop.world.images.requests if each.image == "db:1"]
    assert {each.own_user for each in requests} == {not user}
    template = shop.world.get("deployments.apps", "db").spec.template
    fills = template.metadata.annotations.get(runtime_options.FILL_VOLUMES + "db", "")
    options = [
        text
        for key, text in template.metadata.annotations.items()
        if key.startswith(runtime_options.VOLUME_OPTIONS)
    ]
    expected = (
        (f"/pg=owner:{owner}", ["uid={},gid={}".format(*owner.split(":"))]) if owner else ("", [])
    )
    assert (fills, options) == expected


@pytest.mark.parametrize(
    ("volume", "nominal"), [({}, "1Gi"), ({"driver_opts": {"size": "1g"}}, None)]
)
async def test_only_a_size_in_the_file_is_a_limit(volume, nominal):
    services = {"db": {"image": "db:1", "volumes": ["data:/data"]}}
    shop = await released(releases.describe(services))
    await shop.deploy(releases.describe(services, volumes={"data": volume}), unwatched=True)
    (claim,) = shop.world.all("persistentvolumeclaims")
    assert claim.metadata.annotations.get(size_limits.NOMINAL_SIZE) == nominal


@pytest.mark.parametrize(
    ("service", "text"),
    [
        ({"volumes": ["data:/t"], "tmpfs": "/t"}, "/t has several mounts"),
        ({"volumes": ["/mnt:/mnt:rshared"], "cap_add": ["SYS_ADMIN"]}, "only if privileged is set"),
    ],
)
def test_a_mount_that_would_not_take_effect_is_refused(service, text):
    with pytest.raises(ApiError, match=text):
        releases.describe({"db": {"image": "db:1", **service}})


async def test_the_user_of_a_running_image_is_looked_up_for_a_new_folder(tmp_path):
    shop = await released({"db": {"image": "db:1"}})
    shop.world.images.known["db:1"] = PulledImage(user="472:0")
    compiling.write(tmp_path, {"db": {"image": "db:1", "volumes": ["./pg:/pg"]}})
    description = compiling.project(tmp_path, DescribeOptions(pack=str)).description
    description.spec.name = releases.NAME
    await shop.deploy(description, unwatched=True)
    assert shop.record.description.spec.services[0].resolvedImage.user == "472:0"
