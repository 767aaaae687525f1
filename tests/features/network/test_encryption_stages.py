"""Test how the encryption between nodes is turned on and off, and how its keys are rotated."""

from __future__ import annotations

import pytest

from holdfast.api import release
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation, peer_nodes
from holdfast.api.features.network.cluster_network import KEY
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.node_network import KEY_ROTATION, NAT_ADDRESS, STAGE
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.control.features.network.setup import create_network
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.features.network.world import PUBLIC, NetworkWorld, two_nodes


async def test_an_upgraded_cluster_gets_none_when_its_format_rises() -> None:
    world = await two_nodes()
    for key in (Key(*KEY), formats.KEY):  # as in a store of the first format
        await world.engine.commit(Commit(b"", [StoreWrite(key, None, ANY)]))
    await world.registry.raise_format(release.OLDEST_FORMAT)
    await create_network(world.registry, world.cache)
    await world.join("c", PUBLIC)
    await world.configure(encryption="")
    assert (world.network.spec.encryption, world.stages()) == ("None", "000")
    assert not world.network.spec.access


async def test_stages_go_up_and_down_one_at_a_time_and_leave_nothing() -> None:
    world = await two_nodes()
    assert (world.network.spec.encryption, world.annotations("a")) == ("Auto", {})
    await world.configure(encryption="WireGuard")
    assert await world.follow("a", "b") == ["11", "22", "33"]
    await world.configure(keyRotationRequest="1")
    assert world.network.status.phase == "Encrypted"
    await world.configure(encryption="None")
    assert await world.follow("a") == ["22"] * 3
    assert await world.follow("a", "b") == ["22", "11", "00"]
    assert (world.network.status.phase, world.annotations("a")) == ("Off", {})


async def test_hollow_nodes_cause_no_work_while_it_is_off() -> None:
    world = await NetworkWorld().boot()
    await world.join("a", PUBLIC)
    await world.run()
    await world.join("hollow", is_hollow=True)
    assert not await world.step()
    assert world.stages() == "00"


@pytest.mark.parametrize(
    ("report", "wait"),
    [
        ({"stage": 0}, "netproxy on node b has not reported the stage Preparing"),
        ({"public_key": ""}, "node b has not published a WireGuard key"),
        ({"unreachable": ("west/c",)}, "node b does not reach west/c through WireGuard"),
    ],
)
async def test_a_node_holds_up_the_change_until_it_is_down(report: dict, wait: str) -> None:
    world = await two_nodes()
    await world.configure(encryption="WireGuard")
    await world.publish("b", **report)
    assert await world.follow("a", seconds=100) == ["11"] * 3
    assert world.network.status.waitingFor == [wait]
    await world.post_status("b", ready="Unknown")
    assert await world.follow("a") == ["22", "33", "33"]


async def test_nothing_is_enforced_while_all_nodes_are_down() -> None:
    world = await two_nodes()
    for name in "ab":
        await world.post_status(name, ready="Unknown")
    await world.configure(encryption="WireGuard")
    assert await world.follow() == ["11"] * 3


async def test_force_passes_a_silent_proxy_once() -> None:
    world = await two_nodes()
    await world.configure(encryption="WireGuard", force=True)
    assert "node b has not reported" in world.network.status.waitingFor[-1]
    assert await world.follow("a", seconds=10) == ["11", "22", "33"]
    assert (world.network.status.phase, world.network.spec.force) == ("Encrypted", False)


@pytest.mark.parametrize("addresses", [(PUBLIC, "10.0.0.1"), ("10.0.0.1", PUBLIC)])
async def test_auto_encrypts_the_second_node_at_once_and_for_good(addresses: tuple) -> None:
    world = await NetworkWorld().boot()
    await world.join("a", addresses[0])
    await world.run()
    await world.join("b", addresses[1])
    assert world.stages() == "03"
    assert await world.follow("a", "b") == ["13", "23", "33"]
    for name in "ab":
        await world.post_status(name)
    await world.run(100)
    await world.join("c")
    assert (world.stages(), world.network.status.exposure) == ("333", "")


@pytest.mark.parametrize(("age_s", "stages"), [(1, "13"), (1000, "11")])
async def test_only_a_new_node_behind_nat_skips_stages(age_s: int, stages: str) -> None:
    world = await two_nodes()
    await world.run(age_s)
    await world.annotate("b", {NAT_ADDRESS: PUBLIC})
    await world.run()
    assert world.stages() == stages


async def test_cutting_off_nodes_behind_nat_needs_force() -> None:
    world = await two_nodes()
    await world.annotate("b", {NAT_ADDRESS: PUBLIC})
    await world.run()
    with pytest.raises(ApiError, match="behind NAT are cut off: b; use --force"):
        await world.configure(encryption="None")
    assert (await world.configure(encryption="None", force=True)).warnings
    assert await world.follow("a", "b") == ["12", "11", "00"]


@pytest.mark.parametrize(
    ("address", "routing", "stage"),
    [(PUBLIC, "Auto", "1"), (PUBLIC, "External", "0"), ("10.1.0.1", "Auto", "0")],
)
async def test_auto_encrypts_for_a_public_member(address: str, routing: str, stage: str) -> None:
    world = await NetworkWorld().boot()
    await world.join("a")
    spec = {"member": "west", "nodeName": "c", "addresses": [address], "routing": routing}
    await world.send(
        Intent(IntentVerb.CREATE, peer_nodes.RESOURCE, "", "west.c", PeerNode(spec=spec))
    )
    await world.run()
    assert world.stages() == stage


async def test_keys_rotate_every_30_days_and_on_request() -> None:
    world = await two_nodes(encrypted=True)
    await world.run(29 * 86400)
    assert KEY_ROTATION not in world.annotations("a")
    await world.run(86400)
    first = world.annotations("a")[KEY_ROTATION]
    await world.follow("a")
    assert world.network.status.waitingFor == ["node b has not replaced its key"]
    await world.follow("b")
    assert not world.network.status.keyRotation.inProgress
    await world.configure(keyRotationRequest="now", keyRotationInterval="Never")
    second = world.annotations("a")[KEY_ROTATION]
    await world.configure(keyRotationRequest="")
    await world.run(100 * 86400)
    await world.join("c")
    assert first != second == world.annotations("c")[KEY_ROTATION]


async def test_keys_that_only_another_member_needs_rotate_too() -> None:
    world = await two_nodes()
    await world.publish("a", public_key="B" * 42 + "A=")
    await world.run(30 * 86400)
    assert (world.stages(), KEY_ROTATION in world.annotations("a")) == ("00", True)


async def test_auto_lets_the_last_step_down_finish() -> None:
    world = await two_nodes(encrypted=True)
    await world.configure(encryption="None")
    for _ in range(2):
        await world.publish("a", "b")
        await world.run(2)
    await world.configure(encryption="Auto")
    await world.annotate("b", {STAGE: "Preparing"})  # The leader had not written this Node yet.
    await world.follow("a", "b")
    assert (world.network.status.phase, world.stages()) == ("Off", "00")


@pytest.mark.parametrize(("mode", "steps"), [("WireGuard", "12"), ("None", "21")])
async def test_a_change_waits_until_a_silent_member_has_caught_up(mode: str, steps: str) -> None:
    world = await two_nodes(encrypted=mode == "None")
    peer = PeerNode(spec={"member": "west", "nodeName": "c"})
    await world.send(Intent(IntentVerb.CREATE, peer_nodes.RESOURCE, "", "west.c", peer))

    async def set_reachable(status: str) -> None:
        member = FederationMember(metadata={"name": "west"})
        set_condition(member.status.conditions, federation.REACHABLE, status, world.now)
        write = StoreWrite(Key(federation.RESOURCE, "", "west"), member.SerializeToString(), ANY)
        await world.engine.commit(Commit(b"", [write]))

    await set_reachable("False")
    await world.configure(encryption=mode)
    await world.follow("a", "b", seconds=100)
    assert world.network.status.waitingFor == ["the federation member west does not answer"]
    await set_reachable("True")
    for stage in steps:
        await world.run(3)
        assert world.stages() == stage * 2
    await set_reachable("False")
    await world.configure(force=True)
    await world.follow("a", "b", seconds=10)
    assert world.network.status.phase in ("Encrypted", "Off")
