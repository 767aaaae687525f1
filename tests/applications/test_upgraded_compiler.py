"""What an earlier version has released runs on, until a release changes its description."""

import copy

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.objects.release_marks import DESCRIBED
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.model import kinds, objects, overrides, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.planner import restarts
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.releases import Shop, services

PROXY = {"image": "nginx", "restart": "always", "depends_on": ["web"]}


def with_proxy(*arguments, **settings):
    return services(*arguments, **settings) | {"proxy": PROXY}


@pytest.fixture
async def shop():
    """Return an application whose pod templates differ from those that this compiler makes."""
    shop = await Shop.create()
    await shop.deploy(with_proxy())
    await shop.finish()
    record, release = copy.deepcopy(shop.record), shop.history[-1]

    def make_old(deployment):
        deployment.spec.template.metadata.annotations["compiler"] = "old"
        del deployment.metadata.annotations[DESCRIBED]

    for (kind, name), (tree, _) in record.objects.items():
        if kind == "Deployment":
            objects.template_of(tree)["metadata"].setdefault("annotations", {})["compiler"] = "old"
            await shop.world.change("deployments.apps", name, make_old)
    for service in record.description.spec.services:
        service.ClearField("resolvedImage")
    marked = [service.name for service in record.description.spec.services]
    stored = records.store(record._replace(steps=(), old_addresses=marked), release)
    await shop.world.do(*(Intent(IntentVerb.CREATE, "secrets", "", "", s) for s in stored.secrets))

    def replace_record(message):
        message.status.recordSecrets[:] = [each.metadata.name for each in stored.secrets]
        message.status.recordDigest = stored.digest

    await shop.world.change(kinds.RELEASES, release.metadata.name, replace_record, "status")
    await shop.world.settle()
    for _ in range(4):  # Each service waits for the one that it depends on.
        await shop.world.wait(100)
    return shop


async def replaced_by(shop, requesting):
    def pods():
        return {name: {p.metadata.uid for p in shop.pods(name)} for name in with_proxy()}

    before = pods()
    await requesting
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    return sorted(name for name, uids in pods().items() if uids != before[name])


async def test_only_a_changed_service_is_compiled_again(shop):
    assert await replaced_by(shop, shop.deploy(with_proxy())) == []
    added = overrides.adding_host(shop.record.description.spec, "new.test", redirects=False)
    assert await replaced_by(shop, shop.request(ApplicationReleaseSpec(overrides=added))) == []
    assert await replaced_by(shop, shop.set({"COLOR": b"green"}, ["task"])) == []


async def test_keys_that_were_ignored_wait_for_another_change(shop):
    limits = {"ulimits": {"nofile": 9}, "pids_limit": 9, "sysctls": {"net.core.somaxconn": 9}}
    limited = with_proxy() | {"proxy": PROXY | limits | {"extra_hosts": ["a:host-gateway"]}}
    assert await replaced_by(shop, shop.deploy(limited)) == []
    again = shop.status(await shop.deploy(limited))
    assert again.phase == ReleasePhase.UNCHANGED
    assert any("not restarted for that" in each for each in again.warnings)
    limited["proxy"]["pids_limit"] = 10
    assert "proxy" in await replaced_by(shop, shop.deploy(limited))
    assert shop.pods("proxy")[0].metadata.annotations["ulimits.holdfast.dev/proxy"] == "nofile=9"


async def test_a_program_that_may_hold_an_address_restarts_once_before_it_is_lost(shop):
    name = await shop.set({"COLOR": b"green"}, ["web"])
    first = shop.status(name).steps[0]
    assert {each.name for each in first.objects} == {"proxy", "worker"}
    assert restarts.RESTARTED in shop.pods("proxy")[0].metadata.annotations
    assert await replaced_by(shop, shop.set({"COLOR": b"blue"}, ["web"])) == ["web"]


async def test_pods_that_have_the_only_copy_of_an_images_volume_are_not_replaced(shop):
    shop.world.images.known["db:1"] = PulledImage(volumes=["/rows"])
    assert "db" not in await replaced_by(shop, shop.deploy(with_proxy("app:2")))
    status = shop.status(await shop.set({"DEBUG": b"0"}, ["db"]))
    assert status.phase == ReleasePhase.REFUSED and "tar -c -C /rows" in status.message
    assert "db" in await replaced_by(shop, shop.set({"DEBUG": b"0"}, ["db"], allowDetach=True))
    assert len(objects.claims_of(shop.live["Deployment", "db"])) == 2
