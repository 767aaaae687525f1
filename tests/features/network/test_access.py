"""Test the ClusterNetwork's access: its default, its validation, and what `why` says about it."""

from __future__ import annotations

import re
from ipaddress import ip_network

import pytest

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
from holdfast.api.errors import ApiError
from holdfast.api.features.network.cluster_network import CLOSE_COMMAND, KEY
from holdfast.control.features.gateway.settings import settings_items
from holdfast.control.features.network.access import ClusterPodRanges
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import HealthProblem
from holdfast.control.registry import Intent, IntentVerb
from holdfast.gateway.haproxy.stages import edge
from tests.features.network.world import NetworkWorld
from tests.support.objects import pod
from tests.support.world import World

PODS = ip_network("10.244.0.0/16")


def problems(world: NetworkWorld, key: tuple[str, str, str]) -> dict[str, HealthProblem]:
    context = DiagnosisContext(world.cache, world.now)
    context.live = [ClusterPodRanges([PODS])]
    lasting = context.rules.examine(context, world.cache.get(*key)).lasting()
    return {problem.reason: problem for problem in lasting}


async def new_cluster() -> NetworkWorld:
    world = await NetworkWorld().boot()
    await world.join("a")
    await world.run()
    return world


async def upgraded_cluster() -> NetworkWorld:
    world = NetworkWorld()
    await World.boot(world)
    await world.send(Intent(IntentVerb.CREATE, *KEY, ClusterNetwork()))
    await world.boot()
    await world.join("a")
    await world.run()
    return world


async def test_a_new_cluster_is_closed_and_stays_so_if_the_field_is_omitted() -> None:
    world = await new_cluster()
    assert world.network.spec.access == "Closed"
    assert not problems(world, KEY)
    await world.configure(access="", keyRotationInterval="2d")
    assert world.network.spec.access == "Closed"


@pytest.mark.parametrize("choice", ["Closed", "Open"])
async def test_an_upgraded_cluster_is_open_and_says_so_until_someone_chooses(choice: str) -> None:
    world = await upgraded_cluster()
    assert not world.network.spec.access
    problem = problems(world, KEY)["NetworkOpen"]
    assert (problem.step.command, problem.blocks, problem.is_quiet) == (CLOSE_COMMAND, False, True)
    await world.configure(access=choice)
    assert not problems(world, KEY)


@pytest.mark.parametrize(
    ("fields", "path"),
    [
        ({"access": "closed"}, "spec.access"),
        ({"allowedSources": ["192.0.2.0/24", "192.0.2.7/24"]}, "spec.allowedSources[1]"),
        ({"allowedSources": ["fe80::1%eth0"]}, "spec.allowedSources[0]"),
        ({"allowedSources": ["::ffff:192.0.2.7"]}, "spec.allowedSources[0]"),
        ({"allowedSources": ["192.0.2.7"] * 257}, "spec.allowedSources"),
    ],
)
async def test_an_invalid_setting_is_rejected(fields: dict[str, object], path: str) -> None:
    with pytest.raises(ApiError, match=re.escape(f"{path}:")):
        await (await new_cluster()).configure(**fields)


@pytest.mark.parametrize(
    ("access", "ranges", "sockets"),
    [
        ("Closed", ["10.244.0.0/16"], ["ipv4@0.0.0.0:1"]),
        ("Closed", ["fd44::/56"], ["ipv4@127.0.0.1:1", "ipv6@:::1"]),
        ("Closed", ["10.244.0.0/16", "fd44::/56"], ["ipv4@0.0.0.0:1", "ipv6@:::1"]),
        ("Open", ["10.244.0.0/16"], ["ipv4@0.0.0.0:1", "ipv6@:::1"]),
    ],
)
async def test_a_closed_gateway_listens_only_in_the_families_that_netproxy_guards(
    access: str, ranges: list[str], sockets: list[str]
) -> None:
    world = await new_cluster()
    await world.configure(access=access)
    (item,) = settings_items(world.cache, list(map(ip_network, ranges)))
    line = edge.public_bind(1, item.settings.closed_family, has_ipv6=True)
    assert line.split()[1].split(",") == sockets


async def test_pods_of_another_plugin_outside_the_pod_range_are_reported() -> None:
    world, key = await new_cluster(), ("nodes", "", "a")
    await world.configure(allowedSources=["192.0.2.7"])
    await world.create("pods", pod("web", {}, nodeName="a"))
    entry = world.cache.get("pods", "default", "web")
    running = entry.copy_message()
    running.status.phase, running.status.podIP = "Running", "192.168.5.9"
    await world.send(Intent.update_of(entry, running, "status"))
    command = problems(world, key)["PodsOutsideNetwork"].step.command
    assert command == f"{CLOSE_COMMAND} --allow 192.0.2.7,192.168.0.0/16"
    await world.configure(allowedSources=["192.168.0.0/16"])
    assert "PodsOutsideNetwork" not in problems(world, key)
