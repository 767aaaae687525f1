"""Which versions of Ceph may share a pool, and what is reported about the others."""

from __future__ import annotations

import base64

import pytest

from holdfast.api.features.storagepool import keys
from holdfast.api.objects.storage import replicated
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageReport
from holdfast.control.features.storagepool.diagnosis import diagnose
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.features.machines.fleet import Fleet
from tests.features.storagepool.pools import ScriptedPool
from tests.features.storagepool.samples import NODES, healthy, store, world_with


@pytest.mark.parametrize(
    ("installed", "running", "expected"),
    [
        ("", "", []),
        ("17.2.9", "17.2.9", []),
        ("17.2.9", "17.2.1", []),
        ("19.2.3", "17.2.1", [("EngineRestartNeeded", True)]),
        ("19.2.3", "19.2.3", [("EngineVersionsDiffer", True)]),
        ("20.2.0", "17.2.1", [("EngineVersionUnsupported", False)]),
        ("16.2.15", "", [("EngineVersionUnsupported", False)]),
    ],
)
async def test_only_a_release_that_cannot_work_is_an_alert(installed, running, expected):
    pool = healthy((*NODES, "n4"))
    for node in pool.status.nodes:
        versions = (installed, running) if node.name == "n4" else ("17.2.1", "17.2.1")
        node.installedVersion, node.runningVersion = versions
    world = await world_with(pool)
    found = diagnose(
        DiagnosisContext(world.cache, world.now), world.cache.get(*replicated.POOL_KEY)
    )
    assert [(problem.reason, problem.is_quiet) for problem in found.lasting()] == expected


async def test_a_reboot_is_proposed_only_for_managed_machines_without_one():
    fleet, pool = Fleet(*NODES), healthy()
    fleet.reports["n1"].host.managed = False
    for node in pool.status.nodes:
        node.installedVersion, node.runningVersion = "19.2.3", "17.2.1"
    await store(await fleet.boot(), pool)
    await fleet.ask("n2")
    entry = fleet.cache.get(*replicated.POOL_KEY)
    (problem,) = diagnose(DiagnosisContext(fleet.cache, fleet.now), entry).lasting()
    assert [step.commands for step in problem.steps] == [("holdfast reboot n3",)]


def test_a_pool_is_founded_only_by_one_release():
    pool = ScriptedPool("abc")
    pool.derive()

    def install(*versions):
        for disk, version in zip(pool.status.disks, versions, strict=True):
            report = StorageReport(installed_version=version)
            report.disks.add(uid=disk.uid, state="Preparing")
            pool.reports.add(disk.disk.node, report, 2, pool.now)
        pool.derive()

    install("16.2.15", "18.2.7", "18.2.7")
    assert (pool.monitors(), pool.status.disks[0].state) == ("", "Rejected")
    assert "a has Ceph 16.2.15, but the pool needs release 18" in pool.status.disks[0].message
    install("18.2.4", "18.2.7", "18.2.7")
    assert pool.monitors() == "abc"


@pytest.mark.parametrize(("fixed", "cipher"), [("abc", "aes256k"), ("ab", "")])
def test_a_new_pool_has_the_cipher_that_all_its_monitors_know(fixed, cipher):
    pool = ScriptedPool("abcd")
    pool.derive()
    for names in ("abc", "d"):
        for disk in (each for each in pool.status.disks if each.disk.node in names):
            report = StorageReport(installed_version="19.2.6", has_aes256k=disk.disk.node in fixed)
            report.disks.add(uid=disk.uid, state="Preparing")
            pool.reports.add(disk.disk.node, report, 2, pool.now)
        pool.derive()
    assert (pool.monitors(), pool.status.keys.cipher) == ("abc", cipher)
    assert ("without the cipher aes256k" in pool.status.disks[3].message) == bool(cipher)


def test_only_the_keys_of_volumes_keep_the_old_cipher():
    old = bytes(keys.SECRET_BYTES)
    new = keys.with_aes256k(old)
    derived = keys.derive(old, "a"), keys.derive(new, "a"), keys.derive_for_attachment(new, "a")
    raw = [base64.b64decode(key) for key in derived]
    assert [(key[0], key[10], len(key)) for key in raw] == [(1, 16, 28), (2, 32, 44), (1, 16, 28)]
    assert keys.derive_for_attachment(old, "a") == derived[0]
