"""Test which writes the change history records, and that it stays within its limits."""

from __future__ import annotations

import asyncio
import contextlib
import random

import pytest

from holdfast.api import kubeconfig
from holdfast.api.autoscaling.v1 import autoscaling_pb2 as autoscaling
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.identity import ADMINS, Identity, for_controller
from holdfast.api.rpc.v1 import changes_pb2 as wire
from holdfast.control.config import ControlConfig
from holdfast.control.features.changes import backlog, rows
from holdfast.control.main import ControlNode
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.features.changes.histories import DAY_S, DEV, config_map, deployment, recording
from tests.support.async_waiting import until
from tests.support.ports import free_port
from tests.support.world import World

BUSY = Identity("busy", (ADMINS,))


@pytest.fixture
async def world():
    return await World().boot()


def summary(reply):
    return [
        (change.action, change.operation, change.name, *(field.path for field in change.fields))
        for change in reversed(reply.changes)
    ]


async def test_dry_runs_no_ops_and_repeated_requests_are_not_recorded(world):
    async with recording(world) as history:
        await history.put(config_map("a"), dry_run=True)
        for _ in range(2):
            await history.put(config_map("a"), request_id=b"1" * 16)
        await history.put(config_map("a"))
        for _ in range(2):
            await history.put(config_map("a", MODE="x"), request_id=b"2" * 16)
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "a"}}
        await history.put(lease)
        assert summary(await history.read()) == [
            ("created", "", "a"),
            ("changed", "", "a", "data.MODE"),
        ]


async def test_the_history_is_searched_and_read_in_pages(world):
    async with recording(world) as history:
        for name, mode in (("a", "x"), ("b", "x"), ("a", "Größer"), ("c", "x")):
            await history.put(config_map(name, MODE=mode))
        for search in ("default/a mode", "GRÖßER", "configmap changed"):
            found = await history.read(search=search)
            assert summary(found) == [("changed", "", "a", "data.MODE")]
        newest = await history.read(limit=3)
        last = newest.changes[-1]
        rest = await history.read(limit=3, before=(last.time, last.revision))
        assert (newest.more, rest.more, summary(rest)) == (True, False, [("created", "", "a")])


async def test_only_some_decisions_of_controllers_are_recorded(world):
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}
    controller = for_controller("deployment-controller")
    async with recording(world) as history:
        web = await history.put(deployment(), controller)
        await history.put(node, for_controller("node-lifecycle"))
        scale = autoscaling.Scale(spec=autoscaling.ScaleSpec(replicas=3))
        intent = Intent(IntentVerb.UPDATE, *web.key, scale, "scale")
        await world.registry.commit([intent], for_controller("horizontal-pod-autoscaler"))
        condition = {"type": "RolledBack", "status": "True", "message": "its pods crash"}
        for replicas in (1, 2):
            status = {"replicas": replicas, "conditions": [condition]}
            await history.put({**deployment(), "status": status}, controller, "status")
        taints = {"taints": [{"key": "full", "effect": "NoSchedule"}]}
        stored = world.cache.get("nodes", "", "n").message.spec
        spec = {"podCIDR": stored.podCIDR, "podCIDRs": [*stored.podCIDRs], **taints}
        await history.put({**node, "spec": spec}, for_controller("node-lifecycle"))
        assert summary(await history.read()) == [
            ("changed", "scale", "web", "spec.replicas"),
            ("changed", "rollback", "web", "status.conditions[RolledBack].message"),
            ("changed", "taint", "n", "spec.taints"),
        ]


async def test_a_write_is_recorded_although_its_request_was_cancelled(world):
    commit, applied = world.engine.commit, asyncio.Event()

    async def commit_without_answer(request):
        await commit(request)
        applied.set()
        await asyncio.Event().wait()

    async with recording(world) as history:
        world.engine.commit = commit_without_answer
        request = asyncio.create_task(history.put(config_map("a")))
        await applied.wait()
        world.engine.commit = commit
        request.cancel()

        async def recorded():
            return summary(await history.read())

        assert await until(recorded, "the next round") == [("created", "", "a")]


async def test_changes_share_a_row_and_expire(world):
    async with recording(world) as history:
        for value in "abc":
            world.now += 1
            await history.put(config_map("old", MODE=value))
            await history.read()
        assert world.cache.count(rows.RESOURCE) == 1
        newest = await history.read(limit=1)
        assert (newest.more, newest.changes[0].fields[0].after) == (True, "c")
        world.now += DAY_S + 100
        await history.put(config_map("new"))
        assert summary(await history.read()) == [("created", "", "new")]


async def test_malformed_rows_are_ignored_and_removed(world):
    malformed = {"a/b/c": b"short", "other-form": rows.encode(world.now, world.now)}
    writes = [
        StoreWrite(Key(rows.RESOURCE, "default", name), value, ANY)
        for name, value in malformed.items()
    ]
    await world.engine.commit(Commit(b"", writes))
    async with recording(world) as history:
        assert not (await history.read()).changes
        await history.put(config_map("a"))
        assert summary(await history.read()) == [("created", "", "a")]
        assert world.cache.count(rows.RESOURCE) == 1


async def test_a_failing_observer_fails_neither_the_write_nor_the_history(world):
    async with recording(world) as history:
        world.registry.observers.insert(0, lambda _: 1 / 0)
        await history.put(config_map("a"))
        assert summary(await history.read()) == [("created", "", "a")]


async def test_switching_it_off_removes_the_history(world):
    async with recording(world) as history:
        await history.put(config_map("a"))
        assert (await history.read()).changes
    async with recording(world, age_s_max=0) as history:
        await history.put(config_map("b"))

        async def is_empty():
            return not (await history.read()).changes

        await until(is_empty, "the next round")


@pytest.mark.parametrize("busy_one", ["user", "namespace", "user in many namespaces"])
async def test_a_busy_writer_pushes_out_only_its_own_history(world, busy_one):
    rng, bytes_max = random.Random(1), 20_000
    async with recording(world, bytes_max=bytes_max) as history:
        await history.put(config_map("precious"))
        for number in range(40):
            world.now += 1
            caller, namespace = BUSY, "default"
            if busy_one == "namespace":
                caller, namespace = Identity(f"user-{number}", (ADMINS,)), "kube-system"
            elif busy_one != "user":
                namespace = f"space-{number}"
                tree = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
                await history.put(tree, caller)
            for _ in range(2):
                data = {f"k{key}": rng.randbytes(20).hex() for key in range(10)}
                await history.put(config_map("noise", namespace, **data), caller)
            await history.recorder.flush()
        assert summary(await history.read(user=DEV.name)) == [("created", "", "precious")]
        assert (await history.read()).incomplete_until_time
        stored = [rows.decode(entry) for entry in world.cache.list(rows.RESOURCE)]
        assert sum(row.size_bytes for row in stored if not row.is_gap) <= bytes_max


async def test_a_full_queue_drops_only_the_busy_writer(world):
    size = 500_000
    async with recording(world) as history:
        for number in range(backlog.USER_WEIGHT_MAX // size):
            await history.put(config_map("noise", file=f"{number}".ljust(size)), BUSY)
        await history.put(config_map("precious"))
        reply = await history.read(user=DEV.name)
        assert summary(reply) == [("created", "", "precious")]
        assert reply.incomplete_until_time


@pytest.mark.timeout(120)
async def test_the_history_survives_a_restart(tmp_path):
    config = ControlConfig(tmp_path / "control", port=free_port(), kubeconfig=tmp_path / "config")
    for name in ("before", "after"):
        async with contextlib.AsyncExitStack() as stack:
            await ControlNode(config, stack).start()
            client = Client.connect(kubeconfig.load((config.kubeconfig,)))
            stack.push_async_callback(client.close)
            reply = await client.unary(
                "/holdfast.api.rpc.v1.ChangeHistory/List",
                wire.ChangeHistoryRequest(),
                wire.ChangeHistoryReply.FromString,
            )
            await client.create(
                "configmaps", core.ConfigMap(metadata={"name": name, "namespace": "default"})
            )
    assert summary(reply) == [("created", "", "before")]
