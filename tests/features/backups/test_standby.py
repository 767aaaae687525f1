"""What a standby follows, writes and keeps, where it puts volumes, and who may create one."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

from holdfast.api import codec
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import restores, standbys
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem
from holdfast.api.features.federation import placements
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.storage import claims
from holdfast.api.standbys.v1.standbys_pb2 import Standby
from holdfast.control.features.backups.standby import decisions, placement
from holdfast.control.features.backups.standby.decisions import DATA, INCOMING, OWNER, VolumeSource
from holdfast.control.scheduler.placement import PlacementView
from tests.support.backup_objects import JANE, write
from tests.support.world import World

SETTINGS = BulkKey("configmaps", "shop", "settings")
CLAIM = BulkKey(claims.CLAIMS, "shop", "data")


def backup(name: str, taken_at: int, cluster: str = "east") -> Backup:
    message = Backup(metadata={"name": name}, spec={"repository": "main"})
    status = message.status
    status.phase, status.cluster, status.startTime.seconds = "Completed", cluster, taken_at
    return message


def settings(color: str, owner: str = "", key: BulkKey = SETTINGS) -> dict[str, Any]:
    metadata = {"name": "settings", "namespace": "shop", "annotations": {}, "labels": {}}
    if owner:
        metadata["annotations"] = {OWNER: decisions.owner_mark(owner, key)}
    return {"metadata": metadata, "data": {"color": color}}


def test_it_follows_one_other_cluster_and_never_goes_back() -> None:
    standby = Standby(spec={"repository": "main"})
    available = [backup("old", 1), backup("new", 2), backup("own", 3, "here")]
    assert decisions.newest_backup(standby, available, "here").metadata.name == "new"
    available.append(backup("stranger", 4, "west"))
    with pytest.raises(ApiError, match="several clusters"):
        decisions.newest_backup(standby, available, "here")
    standby.status.backup.cluster, standby.status.backup.startTime.seconds = "east", 2
    assert decisions.newest_backup(standby, available, "here").metadata.name == "new"
    with pytest.raises(ApiError, match="no completed backup"):
        decisions.newest_backup(standby, available[:1], "here")


def test_it_follows_an_incomplete_backup_but_no_inconsistent_one() -> None:
    standby = Standby(spec={"repository": "main"})
    available = [backup("good", 1), backup("incomplete", 2), backup("torn", 3)]
    available[1].status.omitted.add(reason="Unsaved")
    available[2].status.volumes.add(claim="db", warning="files changed")
    assert decisions.newest_backup(standby, available, "here").metadata.name == "incomplete"


def test_a_backup_of_one_namespace_does_not_succeed_a_deleted_one_of_the_cluster() -> None:
    standby, part = Standby(spec={"repository": "main"}), backup("part", 3)
    standby.status.backup.cluster, standby.status.backup.startTime.seconds = "east", 2
    part.spec.namespaces.append("shop")
    with pytest.raises(ApiError, match="no completed backup"):
        decisions.newest_backup(standby, [backup("old", 1), part], "here")


def shop_target(labels: dict[str, str]) -> decisions.StandbyTarget:
    namespace = {"metadata": {"name": "shop", "labels": labels}}
    objects = {BulkKey("namespaces", "", "shop"): namespace, SETTINGS: settings("blue")}
    return decisions.build_target(Standby(), backup("new", 2), objects, ())


@pytest.mark.parametrize(
    ("labels", "names"),
    [({}, ["shop", "settings"]), ({template_namespaces.TEMPLATES_FOR: "store"}, ["shop"])],
)
def test_templates_wait_for_the_promotion(labels, names) -> None:
    assert [item.key.name for item in decisions.passive_items(shop_target(labels))] == names


def test_the_legacy_annotation_names_a_claims_class() -> None:
    tree = {"metadata": {"annotations": {"volume.beta.kubernetes.io/storage-class": "ceph"}}}
    assert decisions.class_name(RestoreItem(CLAIM, tree, {}), "standard") == "ceph"


def test_a_restored_namespace_accepts_no_placed_objects() -> None:
    target = shop_target({placements.PLACED_FROM: "templates", "team": "sales"})
    assert target.items[0].tree["metadata"]["labels"] == {"team": "sales"}


@pytest.mark.parametrize(
    ("resource", "spec", "is_passive"),
    [
        ("secrets", {}, True),
        ("services", {"type": "NodePort"}, True),
        ("services", {"type": "LoadBalancer"}, False),
        ("services", {"externalIPs": ["192.0.2.1"]}, False),
        ("pods", {}, False),
        ("cronjobs.batch", {}, False),
        ("ingresses.networking.k8s.io", {}, False),
        ("backupschedules.holdfast.dev", {}, False),
        ("serviceexports.multicluster.x-k8s.io", {}, False),
        ("validatingwebhookconfigurations.admissionregistration.k8s.io", {}, False),
        ("databases.example.com", {}, False),
    ],
)
def test_only_passive_objects_precede_the_promotion(resource, spec, is_passive) -> None:
    item = RestoreItem(BulkKey(resource, "shop", "a"), {"spec": spec}, {})
    assert decisions.is_passive(item) == is_passive


@pytest.mark.parametrize(
    ("current", "following", "promoting"),
    [
        (None, RestoreAction.CREATE, RestoreAction.CREATE),
        (settings("red", "uid"), RestoreAction.REPLACE, RestoreAction.RESTORED),
        (settings("blue", "uid"), RestoreAction.SAME, RestoreAction.RESTORED),
        (settings("red"), RestoreAction.KEEP, RestoreAction.KEEP),
        (settings("blue"), RestoreAction.SAME, RestoreAction.KEEP),
        (settings("red", "uid", CLAIM), RestoreAction.KEEP, RestoreAction.KEEP),  # a copy
        (settings("red", "earlier-standby"), RestoreAction.KEEP, RestoreAction.KEEP),
    ],
)
def test_it_replaces_only_its_own_objects_and_only_before_the_promotion(
    current, following, promoting
) -> None:
    objects = {SETTINGS: settings("blue", "standby-of-the-other-cluster")}
    target = decisions.build_target(Standby(), backup("new", 2), objects, ())
    existing = {SETTINGS: current} if current else {}
    plan = decisions.following_plan("new", target.items, existing, "uid")
    assert [item.action for item in plan.items] == [following]
    assert decisions.promotion_plan(target, existing, "uid").items[0].action == promoting


@pytest.mark.parametrize(
    ("annotations", "reason", "text"),
    [
        ({DATA: "new 2"}, "Restored", ""),
        ({DATA: "new 2"}, "Restoring", "has no data"),
        ({DATA: "old 1"}, "Restored", "has the data of the backup old"),
        ({DATA: "new 1"}, "Restored", "has the data of the backup new"),
        ({DATA: "new 2", INCOMING: "next 3"}, "Restored", "has the data of either the backup new"),
        ({DATA: "new 2", OWNER: "other"}, "Restored", "was not restored by this standby"),
    ],
)
def test_a_claim_matches_only_if_its_files_are_certain(annotations, reason, text) -> None:
    claim = core.PersistentVolumeClaim(metadata={"namespace": "shop", "name": "data"})
    claim.metadata.annotations.update({OWNER: decisions.owner_mark("uid", CLAIM), **annotations})
    claim.status.conditions.add(type=restores.CONDITION, reason=reason)
    mismatch = decisions.mismatch(claim, VolumeSource("new", "2"), "uid")
    assert mismatch.startswith(text)
    assert bool(mismatch) == bool(text)


@pytest.mark.parametrize(
    ("required", "excluded", "node"),
    [((), (), "fast"), (("fast",), (), "fast"), (("slow",), (), ""), ((), ("fast",), "")],
)
def test_a_volume_goes_where_its_pod_fits(required, excluded, node) -> None:
    view = PlacementView()
    for name in ("slow", "fast"):
        metadata = {"name": name, "labels": {"disk": name}}
        tree = {"metadata": metadata, "status": {"allocatable": {"pods": "10", "cpu": "1"}}}
        view.table.set_node(codec.from_json(core.Node, tree)[0])
    spec = {
        "nodeSelector": {"disk": "fast"},
        "containers": [{"name": "main", "image": "db"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    objects = {
        BulkKey("deployments.apps", "shop", "db"): {"spec": {"template": {"spec": spec}}},
        BulkKey("pods", "shop", "db-1"): {"spec": {**spec, "nodeName": "old"}},
    }
    ((pod, keys),) = placement.future_pods(objects, [CLAIM])
    assert keys == [CLAIM]
    chosen, reason = placement.schedule(view, pod, required, excluded, np.random.default_rng(0))
    assert (chosen, bool(reason)) == (node, not node)


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"repository": ""}, "spec.repository"),
        ({"namespaces": ["a/b"]}, "spec.namespaces[0]"),
        ({"maxAgeSeconds": 0}, "spec.maxAgeSeconds"),
        ({"force": True}, "spec.force"),
    ],
)
async def test_a_bad_value_gets_one_error(spec: dict[str, Any], field: str) -> None:
    with pytest.raises(ApiError) as raised:
        await write(await World().boot(), standbys.RESOURCE, {"repository": "main"} | spec)
    assert [cause.field for cause in raised.value.causes] == [field]


async def test_only_an_administrator_creates_one() -> None:
    with pytest.raises(ApiError, match="only a cluster administrator"):
        await write(await World().boot(), standbys.RESOURCE, {"repository": "main"}, JANE)
