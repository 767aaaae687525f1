"""Test who may write a ClusterUpgrade and when, its health, and the store of packages."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.api import release
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import UpgradeTask
from holdfast.api.features.upgrades.upgrades import RESOURCE
from holdfast.api.identity import Identity
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.objects.conditions import set_condition
from holdfast.api.rpc.v1.upgrades_pb2 import PackageChunk
from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
from holdfast.control.cache import CacheEntry
from holdfast.control.features.upgrades import health, runner
from holdfast.control.features.upgrades.packages import KEPT_MAX, PackageStore
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from holdfast.system.process.concurrency import in_background
from tests.support.async_waiting import until
from tests.support.registry import RegistryLab, registry_lab


@pytest.fixture
async def env(tmp_path: Path) -> AsyncIterator[RegistryLab]:
    async with registry_lab(tmp_path / "data") as cluster:
        yield cluster


def upgrade(number: int = 1, **changes: object) -> ClusterUpgrade:
    spec = {"clusterID": "ours", "release": "0.6.0", "dataFormat": release.KNOWN + 1}
    spec["packages"] = [{"architecture": "amd64", "sha256": "a" * 64}]
    return ClusterUpgrade(metadata={"name": f"upgrade-{number}"}, spec=spec | changes)


async def in_phase(env: RegistryLab, phase: str) -> CacheEntry:
    created = (await env.create(RESOURCE, upgrade())).copy_message()
    created.status.phase, created.status.observedGeneration = phase, 1
    return await env.update(RESOURCE, created, "status")


async def add_control_node(env: RegistryLab, running: str) -> None:
    machine = Machine(metadata={"name": "a"}, status={"controlRelease": running})
    await env.create(machines.RESOURCE, Machine(metadata=machine.metadata))
    await env.update(machines.RESOURCE, machine, "status")


async def test_finishing_needs_the_release_on_all_control_nodes(env: RegistryLab) -> None:
    await in_phase(env, "Upgraded")
    await add_control_node(env, "0.5.0")
    with pytest.raises(ApiError, match="control node a does not run"):
        await env.update(RESOURCE, upgrade(action="Finish"))


async def test_only_administrators_write_upgrades_and_requests(env: RegistryLab) -> None:
    entry = await in_phase(env, "Failed")
    changed = entry.copy_message()
    changed.spec.attempt, changed.status.phase = 1, "Staging"
    machine = Machine(metadata={"name": "a"}, spec={"request": {"id": "1", "action": "Any"}})
    for intent in (
        Intent(IntentVerb.CREATE, RESOURCE, "", "", upgrade(2)),
        Intent.update_of(entry, changed),
        Intent.update_of(entry, changed, "status"),
        Intent.deletion_of(entry),
        Intent(IntentVerb.CREATE, machines.RESOURCE, "", "", machine),
    ):
        (result,) = await env.registry.commit([intent], Identity("jane", ()))
        assert isinstance(result, ApiError) and result.reason in (Reason.FORBIDDEN, Reason.INVALID)


async def test_an_upgrade_must_be_valid_and_alone(env: RegistryLab) -> None:
    for bad, expected in (
        (upgrade(2), "must be upgrade-1"),
        (upgrade(release="../etc"), "spec.release"),
        (upgrade(dataFormat=release.KNOWN - 1), "use a newer release"),
        (upgrade(action="Finish"), "spec.action"),
        (upgrade(packages=[{"architecture": "amd64", "sha256": "x"}]), "sha256"),
    ):
        with pytest.raises(ApiError, match=expected):
            await env.create(RESOURCE, bad)
    await in_phase(env, "Upgrading")
    for write, expected in (
        (env.create(RESOURCE, upgrade(2)), "is in progress"),
        (env.delete(RESOURCE, "upgrade-1", ""), "is in progress"),
        (env.update(RESOURCE, upgrade(release="0.6.1")), "is immutable"),
        (env.update(RESOURCE, upgrade(action="Finish")), "has not upgraded every machine"),
    ):
        with pytest.raises(ApiError, match=expected):
            await write


@pytest.mark.parametrize(
    ("phase", "at_once", "after_a_month"),
    [
        ("Upgrading", [], ["UpgradeStuck"]),
        ("Failed", ["UpgradeFailed"], ["UpgradeFailed"]),
        ("Upgraded", [], ["UpgradeUnfinished"]),
        ("RolledBack", [], []),
    ],
)
async def test_health(
    env: RegistryLab, phase: str, at_once: list[str], after_a_month: list[str]
) -> None:
    await add_control_node(env, "0.6.0")
    entry = await in_phase(env, phase)
    for age_s, expected in ((60, at_once), (30 * 86400, after_a_month)):
        diagnosis = health.diagnose(DiagnosisContext(env.cache, env.now + age_s), entry, ())
        assert [problem.reason for problem in diagnosis.lasting()] == expected


async def test_the_leader_writes_each_step_and_retires_the_previous_upgrade(
    env: RegistryLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "ACTIVE_INTERVAL_S", 0.01)
    status = {"roles": ["Control"], "managed": True, "architecture": "amd64"}
    machine = Machine(metadata={"name": "a"}, status={**status, "currentRelease": "0.5.0"})
    set_condition(machine.status.conditions, "Ready", "True", env.now, "Reporting", "it reports")
    await env.create(machines.RESOURCE, Machine(metadata=machine.metadata))
    await env.update(machines.RESOURCE, machine, "status")
    await in_phase(env, "Failed")
    await env.create(RESOURCE, upgrade(2, clusterID=env.engine.status().cluster_id))
    manager = SimpleNamespace(**vars(env), group=env.engine, clock=lambda: env.now)
    for task in UpgradeTask:
        async with in_background(runner.run_upgrades(manager, 0)):  # a new leader each time
            await until(lambda: machines.has_open_request(env.get(machines.RESOURCE, "a", "")))
        request = env.get(machines.RESOURCE, "a", "").spec.request
        assert request.action == task
        machine.status.result.id, machine.status.result.phase = request.id, "Succeeded"
        machine.status.installedReleases[:] = ["0.6.0"]
        machine.status.currentRelease = "0.6.0" if request.disruptive else "0.5.0"
        await env.update(machines.RESOURCE, machine, "status")
    async with in_background(runner.run_upgrades(manager, 0)):
        await until(lambda: env.get(RESOURCE, "upgrade-2", "").status.phase == "Upgraded")
    assert env.get(RESOURCE, "upgrade-1", "").status.phase == "Abandoned"


def chunk(content: bytes, start: int = 0, end: int | None = None) -> PackageChunk:
    sha256, data = hashlib.sha256(content).hexdigest(), content[start:end]
    return PackageChunk(sha256=sha256, size_bytes=len(content), offset=start, data=data)


def test_an_upload_resumes_and_is_served_only_when_it_is_intact(tmp_path: Path) -> None:
    store, whole = PackageStore(tmp_path), chunk(b"abcdef")
    assert [store.write(chunk(b"abcdef", *part)) for part in ((0, 2), (0, 2), (4, 6))] == [2, 2, 2]
    with pytest.raises(ApiError, match="does not have"):
        store.read(whole.sha256, 0)
    assert PackageStore(tmp_path).write(chunk(b"abcdef", 2)) == 6
    assert store.read(whole.sha256, 0) == whole
    (tmp_path / f"{whole.sha256}.deb").write_bytes(b"rotten")
    whole.data = b"wrong!"
    with pytest.raises(ApiError, match="does not match"):
        store.write(whole)
    with pytest.raises(ApiError, match="hexadecimal"):
        store.read("../other", 0)


def test_the_number_of_packages_is_bounded(tmp_path: Path) -> None:
    store, needed = PackageStore(tmp_path), chunk(b"0")
    for number in range(10):
        store.write(chunk(b"%d" % number), [needed.sha256])
    assert len(list(tmp_path.iterdir())) == KEPT_MAX + 1
    assert store.read(needed.sha256, 0) == needed
