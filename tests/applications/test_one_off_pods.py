"""The pods of `run` and of release commands: their isolation, and what their end is put down to."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import conditions
from holdfast.applications.model import one_off
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.applications.compose import compiling
from tests.support.releases import Shop, describe, services

POLICIES = "networkpolicies.networking.k8s.io"
NETWORKS = {"closed": {"internal": True}, "other": {"internal": True}}


def egress_of(shop, labels):
    """Return the egress rules of a pod, or None if it may connect to anything."""
    found = [
        policy.spec
        for policy in shop.world.all(POLICIES)
        if "Egress" in policy.spec.policyTypes
        if policy.spec.podSelector.matchLabels.items() <= labels.items()
    ]
    return [rule for spec in found for rule in spec.egress] if found else None


def worker(**keys):
    settings = {"image": "app:1", "restart": "always", "x-holdfast": {"release": "migrate"}}
    return describe({"worker": settings | keys}, networks=NETWORKS)


async def test_one_off_pods_are_as_isolated_as_their_service_is_about_to_be():
    shop = await Shop.create()
    for keys, is_isolated in (
        ({"networks": ["closed"]}, True),
        ({"networks": ["other"]}, True),
        ({"networks": ["other", "default"]}, False),
        ({"network_mode": "none"}, True),
    ):
        await shop.deploy(worker(**keys))
        (command,) = shop.command_pods()
        of_command = egress_of(shop, command.metadata.labels)
        await shop.end_command("Succeeded")
        assert (await shop.finish()).phase == "Succeeded"
        workload = shop.world.get("deployments.apps", "worker")
        own = egress_of(shop, workload.spec.template.metadata.labels)
        assert (own is not None) == is_isolated
        assert of_command == own
        assert egress_of(shop, one_off.template_for(workload, ["sh"]).metadata.labels) == own


async def test_a_failed_command_takes_its_isolation_back():
    shop = await Shop.create()
    await shop.deploy(worker(networks=["closed"]))
    await shop.end_command("Succeeded")
    await shop.finish()
    before = {each.metadata.name: each.spec for each in shop.world.all(POLICIES)}
    await shop.deploy(worker(network_mode="bridge"))
    await shop.end_command("Failed")
    assert (await shop.finish()).phase == "Failed"
    assert {each.metadata.name: each.spec for each in shop.world.all(POLICIES)} == before


def test_no_service_is_isolated_for_its_name(tmp_path):
    compiling.write(tmp_path, {"web": {"network_mode": "none"}, "web-run": {}})
    with pytest.raises(ApiError, match='taken for those of "web-run"'):
        compiling.project(tmp_path)


@pytest.mark.parametrize("is_evicted", [True, False])
async def test_a_release_says_whether_its_command_was_interrupted(is_evicted):
    shop = await Shop.create()
    await shop.deploy(services(release="migrate"))
    (pod,) = shop.command_pods()
    if is_evicted:
        name = pod.metadata.name
        await shop.world.do(
            Intent(IntentVerb.DELETE, "pods", "default", name, disruption=conditions.BY_EVICTION)
        )
    else:
        await shop.end_command("Failed")
    status = await shop.finish()
    assert status.phase == "Failed"
    assert ("interrupted" in status.message and "half done" in status.message) == is_evicted
