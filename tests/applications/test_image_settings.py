"""What an image declares reaches its service: its health check, and the volumes that it shares."""

import pytest

from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from tests.support.releases import Shop

CHECKED = PulledImage(health_check=["ping", "$(a)"], health_interval_s=7, health_retries=5)
AWAITING = {"image": "app:1", "depends_on": {"db": {"condition": "service_healthy"}}}


async def released(image, services):
    shop = await Shop.create()
    shop.world.images.known["db:1"] = image
    await shop.deploy(services, unwatched=True)
    return shop


@pytest.mark.parametrize(
    ("check", "expected"),
    [
        ({}, (["ping", "$$(a)"], 7, 30, 5)),
        ({"disable": False, "timeout": "2s"}, (["ping", "$$(a)"], 7, 2, 5)),
        ({"test": ["CMD", "own"], "retries": 1}, (["own"], 7, 30, 1)),
        ({"start_period": "10m"}, (["ping", "$$(a)"], 5, 30, 7)),
        ({"disable": True}, ([], 0, 0, 0)),
        ({"test": ["NONE"]}, ([], 0, 0, 0)),
    ],
)
async def test_a_health_check_is_merged_with_the_images(check, expected):
    shop = await released(CHECKED, {"db": {"image": "db:1", "healthcheck": check}})
    probe = shop.pods("db")[0].spec.containers[0].readinessProbe
    timing = probe.periodSeconds, probe.timeoutSeconds, probe.failureThreshold
    assert (probe.handler.exec.command, *timing) == expected


async def test_health_can_be_awaited_only_if_something_checks_it():
    services = {"db": {"image": "db:1"}, "app": AWAITING}
    shop = await released(CHECKED, services)
    annotations = shop.live["Deployment", "app"]["metadata"]["annotations"]
    assert annotations["holdfast.dev/depends-on"] == "deployment/db"
    status = await (await released(PulledImage(), services)).finish()
    assert status.phase == "Refused" and "db has no healthcheck configured" in status.message


async def test_volumes_from_shares_named_and_anonymous_volumes_and_the_images():
    db = {"image": "db:1", "volumes": ["data:/data", "/anonymous"], "tmpfs": "/memory"}
    services = {
        "db": db,
        "reader": {"image": "db:1", "volumes_from": ["db:ro"]},
        "app": {"image": "app:1", "volumes_from": ["reader"], "volumes": ["data:/anonymous"]},
    }
    shop = await released(PulledImage(volumes=["/rows"]), services)
    mounts = {
        each.name: {
            mount.path: (mount.volume, mount.readOnly) for mount in each.mounts if mount.volume
        }
        for each in shop.record.description.spec.services
    }
    assert len(mounts["db"]) == 3
    assert mounts["reader"] == {path: (name, True) for path, (name, _) in mounts["db"].items()}
    assert mounts["app"] == mounts["reader"] | {"/anonymous": ("shop-data", False)}
    job = {"image": "db:1", "deploy": {"mode": "replicated-job"}}
    services = {"db": job, "app": {"image": "app:1", "volumes_from": ["db"]}}
    status = await (await released(PulledImage(volumes=["/rows"]), services)).finish()
    assert "the VOLUME /rows of db cannot be shared" in status.message
