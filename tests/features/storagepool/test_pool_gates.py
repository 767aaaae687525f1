"""Tests that drains, reboots, upgrades and removals wait until the pool can spare a node."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.api import drain
from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.errors import ApiError
from holdfast.api.features.enrollment import removal
from holdfast.api.features.storagepool.disruption import leave_obstacle, stop_obstacle
from holdfast.api.rpc.v1.enrollment_pb2 import LeaveRequest
from tests.features.machines.fleet import Fleet
from tests.features.machines.reboots import advance_to
from tests.features.storagepool.samples import NODES, failed, healthy, store
from tests.features.upgrades.simulation import UpgradeSimulation
from tests.support.rpc_server import site


def test_only_the_members_of_a_pool_in_service_are_held() -> None:
    pool = failed("n2")
    assert stop_obstacle(pool, "n1", []).endswith("cannot spare n1 while disk-2 on n2 is down")
    assert stop_obstacle(pool, "n2", []) == stop_obstacle(pool, "other", []) == ""
    pool.status.phase = "Creating"
    assert stop_obstacle(pool, "n1", []) == leave_obstacle(pool, "n1") == ""


def test_a_status_from_before_another_reboot_does_not_count() -> None:
    nodes = [Node(metadata={"name": "n2"}, status={"nodeInfo": {"bootID": "next"}})]
    assert "until n2 has rejoined" in stop_obstacle(healthy(), "n1", nodes)
    assert stop_obstacle(healthy(), "n2", nodes) == ""


def test_a_node_may_leave_once_its_disk_is_released() -> None:
    pool = healthy((*NODES, "n4"))
    assert "`holdfast storage remove n4`" in leave_obstacle(pool, "n4")
    pool.spec.disks.pop()
    assert "still moving" in leave_obstacle(pool, "n4")
    pool.status.disks[3].state = "Released"
    assert leave_obstacle(pool, "n4") == ""


async def test_the_broken_member_reboots_first_and_the_next_waits_for_the_pool() -> None:
    await store(fleet := await Fleet(*NODES).boot(), failed("n3"))
    await fleet.ask("n2", "n3", force=True)
    await advance_to(fleet, "n3", "Succeeded")
    await fleet.tick(3)
    assert fleet.state("n2") == ("Pending", "StoragePool")
    await store(fleet, healthy())
    await advance_to(fleet, "n2", "Succeeded")


def test_an_upgrade_waits_and_then_takes_one_member_at_a_time() -> None:
    world, members = UpgradeSimulation(1, nodes=3), [f"a-node-{number}" for number in range(3)]
    world.spec.parallelism, world.pool = 3, failed(members[2], nodes=members)
    world.settle()
    assert world.upgrade.status.reason == "StoragePool"
    world.pool = healthy(members)
    world.lead()
    assert world.upgrade.status.currentMachines == members[:1]
    world.pool = failed(members[2], nodes=members)
    world.spec.skippedMachines.append(members[2])
    assert world.settle() == "Upgraded"


async def test_a_drain_does_not_end_while_the_pool_needs_the_node(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        client, options, waits = server.client, drain.DrainOptions(), asyncio.Queue[str]()
        await store(server.world, healthy())
        assert await drain.gate_warnings(client, ["n1"], options) == []
        assert "only one of them" in (await drain.gate_warnings(client, NODES, options))[0]

        async def evict() -> None:
            async with drain.gated(client, "n1", options, waits.put_nowait):
                await store(server.world, failed("n2"))

        draining = asyncio.create_task(evict())
        assert "disk-2 on n2 is down" in await waits.get()
        forced = drain.DrainOptions(disable_eviction=True)
        assert await drain.gate_warnings(client, ["n1"], options, is_dry_run=True)
        async with drain.gated(client, "n1", forced, waits.put_nowait):
            assert not draining.done()
        await store(server.world, healthy())
        await draining


async def test_a_member_leaves_only_with_delete_data_and_if_it_can_stop(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        await store(server.world, failed("n2"))
        with pytest.raises(ApiError, match=r"storage replace n2 .* --delete-data"):
            await removal.drain_node(server.client, "n2", LeaveRequest(timeout_s=60))
        await removal.drain_node(server.client, "n2", LeaveRequest(delete_data=True, timeout_s=60))
        with pytest.raises(ApiError, match="cannot spare n1"):
            await removal.drain_node(
                server.client, "n1", LeaveRequest(delete_data=True, timeout_s=1)
            )
