"""Objects as a backup holds them, and the preparation of their restore."""

from __future__ import annotations

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.objects.storage import claims

WHOLE = RestoreScope()
RENAMED = RestoreScope({"shop": "copy"})
CLAIM_KEY = BulkKey(claims.CLAIMS, "shop", "data")
BOUND = {claims.BIND_COMPLETED: "yes", claims.BOUND_BY_CONTROLLER: "yes"}


def saved(resource, name, namespace="shop", metadata=None, **fields):
    meta = {"name": name, "uid": f"uid-{name}", **(metadata or {})}
    return {BulkKey(resource, namespace, name): {"metadata": meta, **fields}}


def owned_by(kind):
    return {"ownerReferences": [{"kind": kind, "name": "o", "uid": "uid-o", "controller": True}]}


def claim_with_volume(provisioner):
    reference = {"namespace": "shop", "name": "data", "uid": "uid-data"}
    spec = {"claimRef": reference, "persistentVolumeReclaimPolicy": "Delete"}
    annotations = {claims.PROVISIONED_BY: provisioner} if provisioner else {}
    return saved(
        claims.CLAIMS,
        "data",
        metadata={"annotations": BOUND},
        spec={"volumeName": "pv", "storageClassName": "fast"},
    ) | saved(claims.VOLUMES, "pv", "", {"annotations": annotations}, spec=spec)


def prepare(objects, scope=WHOLE, *, has_data=True, withheld=()):
    volume_bytes = {CLAIM_KEY: 7} if has_data else {}
    return plan.prepare(BackupContents("nightly", objects, volume_bytes, withheld), scope)
