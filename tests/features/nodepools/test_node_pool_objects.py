"""Tests of who may write pools and claims, of `plan`, and of what holds a machine."""

from __future__ import annotations

import re
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.nodepools.pools import CLAIMS, FINALIZER, POOLS
from holdfast.api.identity import Identity
from holdfast.api.nodepools.v1.nodepools_pb2 import NodePool
from holdfast.control.access import node_certificates, revocations
from holdfast.control.features.nodepools import certificate_records
from holdfast.control.features.nodepools.machine_data import MachineDataIndex
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.features.nodepools.simulation import pool_manifest, volume
from tests.features.storagepool.samples import NODES, healthy, send, world_with
from tests.support.objects import deployment
from tests.support.plans import creation, plan
from tests.support.world import ADMIN, World


def at_hetzner(**fields: Any) -> dict[str, Any]:
    hetzner = {"serverType": "a", "location": "b", **fields}
    return {"provider": {"secretName": "cloud", "hetzner": hetzner}}


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        ({"maxSize": None}, "spec.maxSize: Required"),
        ({"minSize": 4}, "spec.minSize"),
        ({"price": "cheap"}, "spec.price"),
        ({"price": "1 EUR/h"}, "must be in $"),
        ({"costLimit": "9 EUR/h"}, "currency of spec.price"),
        ({"costLimit": "1$/h", "minSize": 2}, "enough for spec.minSize"),
        ({"allocatable": {"cpu": "1"}}, "spec.allocatable[memory]"),
        ({"notReadySeconds": 5}, "spec.notReadySeconds"),
        ({"taints": [{"key": "a"}]}, "spec.taints[0].effect"),
        ({"provider": {}}, "either command or hetzner"),
        ({"provider": {"command": {"name": "../cloud"}}}, "spec.provider.command.name"),
        ({"provider": {"hetzner": {"serverType": "a", "location": "b"}}}, "secretName"),
        ({"bootstrap": {"packageURL": "https://example.com/a.deb"}}, "packageSHA256"),
        ({"bootstrap": {"settings": {"name": "a"}}}, "the pool sets it"),
        ({"bootstrap": {"script": "\n#cloud-config\npackages: []"}}, "spec.bootstrap.script"),
        ({"bootstrap": {"script": "## template: jinja\n#cloud-config"}}, "format of cloud-init"),
        ({"bootstrap": {"script": "#!/bin/bash\r\ntrue"}}, "Unix line ending"),
        ({"bootstrap": {"script": "#!\ntrue"}}, "absolute path"),
        (at_hetzner(placementGroup=-1), "hetzner.placementGroup"),
        (at_hetzner(publicIPv4=False), "hetzner.networks: Required"),
    ],
)
async def test_an_invalid_pool_is_refused(spec: dict[str, Any], error: str) -> None:
    world = await World().boot()
    await world.create(POOLS, pool_manifest("other"))
    with pytest.raises(ApiError, match=re.escape(error)):
        await world.create(POOLS, pool_manifest(**spec))


@pytest.mark.parametrize("keys", [[], ["admin"]])
async def test_a_pool_without_ssh_keys_gets_a_warning(keys: list[str]) -> None:
    world = await World().boot()
    pool, _ = codec.from_json(NodePool, pool_manifest(**at_hetzner(sshKeys=keys)))
    (result,) = await world.registry.commit([Intent(IntentVerb.CREATE, POOLS, "", "", pool)], ADMIN)
    assert any("root password" in warning for warning in result.warnings) == (not keys)


@pytest.mark.parametrize("memory", ["6", "6Gi"])
async def test_memory_without_a_unit_gets_a_warning(memory: str) -> None:
    world = await World().boot()
    pool, _ = codec.from_json(NodePool, pool_manifest(allocatable={"cpu": "2", "memory": memory}))
    (result,) = await world.registry.commit([Intent(IntentVerb.CREATE, POOLS, "", "", pool)], ADMIN)
    assert any("add a unit" in warning for warning in result.warnings) == (memory == "6")


async def test_users_change_only_what_is_theirs() -> None:
    world = await World().boot()
    await world.create(POOLS, pool_manifest())
    pool = world.copy(POOLS, "small")
    pool.metadata.ClearField("resourceVersion")
    pool.metadata.ClearField("finalizers")
    pool.spec.maxSize, update = 9, Intent(IntentVerb.UPDATE, POOLS, "", "small", pool)
    await send(world, update, Identity("operator"))
    assert world.get(POOLS, "small").metadata.finalizers == [FINALIZER]
    pool.spec.provider.secretName = "another"
    with pytest.raises(ApiError, match="system:masters"):
        await send(world, update, Identity("operator"))
    with pytest.raises(ApiError, match="only Holdfast can write it"):
        await world.change(POOLS, "small", lambda new: setattr(new.status, "serial", 9), "status")
    with pytest.raises(ApiError, match="only Holdfast creates NodeClaims"):
        await world.create(CLAIMS, {"metadata": {"name": "n1"}})


@pytest.mark.parametrize(("replicas", "waiting"), [(3, 0), (5, 1)])
async def test_plan_says_what_the_machines_cost(replicas: int, waiting: int) -> None:
    world, web = await World().boot(), deployment(replicas)
    await world.create(POOLS, pool_manifest(maxSize=2))
    web["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1"}}
    reply = await plan(world, creation("deployments.apps", web))
    assert "nodepool/small: this adds 2 machines, at 2$/h (1460$/month)" in reply.remarks
    assert sum(each.pods for each in reply.waiting) == waiting
    assert sum("maximum size" in remark for remark in reply.remarks) == waiting


def held(world: World) -> dict[str, str]:
    data = MachineDataIndex(world.cache)
    list(data.load())
    return {name: reason for name in NODES if (reason := data.reason(name))}


@pytest.mark.parametrize(
    ("source", "key", "labelled", "holders"),
    [
        ("csi", "example.com/id", 1, 1),
        ("csi", "example.com/rack", 2, 0),
        ("csi", "topology.kubernetes.io/zone", 1, 0),
        ("local", "topology.kubernetes.io/zone", 2, 2),
    ],
)
async def test_a_volume_holds_a_node_that_it_does_not_name(
    source: str, key: str, labelled: int, holders: int
) -> None:
    world, rule = await World().boot(), {"key": key, "operator": "In", "values": ["7"]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}
    fields = {"driver": "example.com", "volumeHandle": "a"} if source == "csi" else {"path": "/a"}
    await world.create("persistentvolumes", volume(nodeAffinity=affinity, **{source: fields}))
    for name in NODES:
        labels = {key if name in NODES[:labelled] else "other": "7"}
        await world.create("nodes", {"metadata": {"name": name, "labels": labels}})
    assert tuple(held(world)) == NODES[:holders]


async def test_the_storage_pool_holds_its_machines() -> None:
    world = await world_with(healthy())
    assert held(world) == dict.fromkeys(NODES, "it holds a disk of the storage pool")


async def test_a_former_machine_leaves_one_row_until_its_certificates_expire() -> None:
    world = await World().boot()
    revoked = revocations.Revocations(world.engine, world.cache)
    await world.node("a-2")
    ages = {"node:a-1": 401, "node:a-2": 401, "node:a-3": 366, "node:a-4": 0, "node:b-1": 401}
    for name, days in {**ages, "gateway:a-4": 0}.items():
        await revoked.revoke(f"system:{name}", world.now - days * 86400, b"")
    record = Key(node_certificates.RESOURCE, "", "a-4")
    await world.engine.commit(Commit(b"", [StoreWrite(record, b"{}", ANY)]))
    await certificate_records.prune(world.cache, "a-4", world.now, 0)
    assert [name for name in ages if not revoked.is_revoked(f"system:{name}", 0)] == ["node:a-1"]
    assert (world.cache.count(revocations.RESOURCE), world.cache.get(*record)) == (4, None)
