"""Test the pure parts of taking and listing backups: archive, manifest, claims and catalog."""

from __future__ import annotations

import io
import json
import tarfile
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restic.repository import ResticSnapshot
from holdfast.api.objects.storage import claims
from holdfast.control.features.backups import archive, catalog, claim_plan, manifest, visibility
from holdfast.control.features.backups.queue import BackupQueue
from tests.support.backup_objects import SNAPSHOT, add_claim, backup
from tests.support.objects import pod
from tests.support.world import World

LONG_NAME = ".".join(["x" * 60] * 4)


async def add_pod(world: World, name: str, *used: str) -> None:
    volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in used]
    tree = pod(name, nodeName="n1", volumes=volumes)
    mounts = [{"name": claim, "mountPath": f"/{claim}"} for claim in used]
    tree["spec"]["containers"][0]["volumeMounts"] = mounts
    await world.create("pods", tree)
    await world.agents()


def encoded(world: World, namespaces: list[str]) -> bytes:
    selected = archive.select(world.cache, namespaces)
    files = (archive.encode(kind, entry) for kind, entries in selected for entry in entries)
    return b"".join(files) + archive.END


def decoded(data: bytes, piece_bytes: int = 333) -> list[archive.ArchivedObject]:
    decoder = archive.ArchiveDecoder()
    pieces = (data[start : start + piece_bytes] for start in range(0, len(data), piece_bytes))
    items = [item for piece in pieces for item in decoder.feed(piece)]
    decoder.finish()
    return items


async def test_an_archive_is_a_tar_file_of_a_namespace_and_what_belongs_to_it() -> None:
    world = await World().boot()
    await world.create("configmaps", {"metadata": {"name": LONG_NAME, "namespace": "default"}})
    await world.create("configmaps", {"metadata": {"name": "other", "namespace": "kube-system"}})
    await add_claim(world, "data")
    data = encoded(world, ["default"])
    with tarfile.open(fileobj=io.BytesIO(data)) as file:
        paths = set(file.getnames())
    assert f"namespaces/default/configmaps/{LONG_NAME}.json" in paths
    assert {path for path in paths if not path.startswith("namespaces/default/")} == {
        "cluster/namespaces/default.json",
        "cluster/persistentvolumes/data.json",
    }
    items = decoded(data)
    assert [json.loads(item.json)["metadata"]["name"] for item in items] == [i.name for i in items]
    selection = archive.ArchiveSelection(["default"])
    assert set(filter(selection.includes, decoded(encoded(world, [])))) == set(items)


@pytest.mark.parametrize("data", [b"", b"x" * 2000, tarfile.TarInfo("../a").tobuf() + archive.END])
def test_a_truncated_or_foreign_archive_is_rejected(data: bytes) -> None:
    with pytest.raises(ValueError, match=r"^it (is|has) "):
        decoded(data)


def test_no_truncated_manifest_commits_a_backup() -> None:
    original = backup("a", volumes=[{"namespace": "shop", "claim": "data", "snapshot": SNAPSHOT}])
    original.spec.repository = "main"
    data = manifest.encode(original)
    assert manifest.decode(data) == original
    assert not any(manifest.decode(data[:length]) for length in range(len(data)))


@pytest.mark.parametrize(
    "status",
    [
        {"phase": "Running"},
        {"id": "a,b"},
        {"objectsSnapshot": "latest"},
        {"volumes": [{"namespace": "shop"}]},
        {"volumes": [{"namespace": "..", "snapshot": SNAPSHOT}]},
    ],
)
def test_an_invalid_manifest_commits_nothing(status: dict[str, Any]) -> None:
    assert manifest.decode(manifest.encode(backup("a", **status))) is None


async def test_claims_that_share_pods_are_read_together_and_the_rest_have_a_reason() -> None:
    world = await World().boot()
    await world.node()
    states = {"a": "Created", "b": "", "c": "Created", "idle": "Created", "unmounted": ""}
    states |= {"new": "Pending", "filling": "Populating", "lost": "Created"}
    for name, state in states.items():
        await add_claim(world, name, state)
    await add_claim(world, "block", volumeMode="Block")
    await world.change(claims.VOLUMES, "lost", lambda item: item.spec.ClearField("claimRef"))
    await add_pod(world, "first", "a", "c")
    await add_pod(world, "second", "b", "c")
    groups, skipped = claim_plan.plan(world.cache, "default", [*states, "block", "gone"])
    places = [
        [(item.claim, item.directory, item.pod_volume) for item in g.locations] for g in groups
    ]
    assert places == [[("a", "a", ""), ("b", "", "b"), ("c", "c", "")], [("idle", "idle", "")]]
    assert {group.node for group in groups} == {"n1"}
    assert {item.claim: item.reason for item in skipped} == {
        "unmounted": "NotMounted",
        "new": "NoData",
        "filling": "Populating",
        "lost": "Lost",
        "block": "BlockDevice",
        "gone": "Deleted",
    }


TAG = manifest.id_tag("1" * 32)
OBJECTS = ResticSnapshot(SNAPSHOT, 1, "", (TAG,), "")
MANIFEST = ResticSnapshot("6" * 64, 2, "", (TAG, manifest.TAG), "")


@pytest.mark.parametrize(
    ("phase", "snapshots", "is_read", "has_vanished"),
    [
        (None, [OBJECTS], False, False),
        (None, [OBJECTS, MANIFEST], True, False),
        ("Running", [], False, False),
        ("Running", [OBJECTS, MANIFEST], False, False),
        ("Failed", [], False, False),
        ("Failed", [OBJECTS, MANIFEST], True, False),
        ("Completed", [OBJECTS, MANIFEST], False, False),
        ("Completed", [OBJECTS], False, True),
        ("Completed", [MANIFEST], False, True),
    ],
)
def test_the_repository_decides_which_backups_exist(
    phase: str | None, snapshots: list[ResticSnapshot], is_read: bool, has_vanished: bool
) -> None:
    difference = catalog.compare([backup("a", phase=phase)] if phase else [], snapshots)
    assert tuple(map(bool, difference)) == (is_read, has_vanished)


@pytest.mark.parametrize(
    ("running", "wanted", "waits"),
    [(["a"], ["b"], False), (["a", "b"], ["b"], True), ([], ["b"], True), (["a"], [], True)],
)
def test_backups_of_one_namespace_take_turns(
    running: list[str], wanted: list[str], waits: bool
) -> None:
    queue = BackupQueue({"uid": backup("first", spec={"namespaces": running})})
    assert bool(queue.obstacle(backup("second", spec={"namespaces": wanted}))) == waits


def test_a_tenant_sees_nothing_of_other_namespaces() -> None:
    whole = backup(
        "a",
        phase="Failed",
        message="cannot save claim payroll/data",
        namespaces=["payroll", "shop"],
        volumes=[{"namespace": "payroll"}, {"namespace": "shop"}],
        skipped=[{"namespace": "payroll"}],
        warnings=["payroll"],
    )
    reduced = visibility.reduce(whole, lambda namespace: namespace == "shop")
    assert reduced is not None and len(reduced.status.volumes) == 1
    assert b"payroll" not in reduced.SerializeToString()
    assert visibility.reduce(whole, lambda _: False) is None


async def test_a_namespace_that_is_being_emptied_is_not_backed_up() -> None:
    world = await World().boot()
    assert archive.scope_problem(world.cache, ["shop"]) == 'the namespace "shop" does not exist'
    await world.create("namespaces", {"metadata": {"name": "shop"}})
    assert not archive.scope_problem(world.cache, ["shop"])
    await world.delete("namespaces", "shop")
    assert archive.scope_problem(world.cache, ["shop"]) == 'the namespace "shop" is being deleted'


def test_the_helper_claim_of_a_restore_is_not_saved() -> None:
    metadata = {"namespace": restores.HELPER_NAMESPACE, "name": f"{restores.HELPER_PREFIX}uid"}
    assert claim_plan.is_excluded(backup("all").spec, core.PersistentVolumeClaim(metadata=metadata))
