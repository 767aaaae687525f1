"""Test the records of deleted volumes: their text, their limits, and which volumes get one."""

from __future__ import annotations

import json

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects.storage import deleted
from holdfast.api.objects.storage.deleted import DeletionRecord

RECORD = DeletionRecord("pvc-a", 5, "shop", "u", "data", "1Gi", "standard", "ReadWriteOnce", "")
POOLED = RECORD._replace(handle="shared-pvc-a_12ab")


def test_records_survive_their_text_and_their_volume():
    assert deleted.decode(deleted.encode([RECORD, POOLED])) == [RECORD, POOLED]
    for record in (RECORD, POOLED):
        volume = deleted.build_volume(record, record.name, "n1")
        assert volume.metadata.name == "pvc-a"
        assert deleted.record_of(volume, 5) == record._replace(volume_mode="Filesystem")


@pytest.mark.parametrize(
    "change",
    [
        {"handle": "../x"},
        {"handle": "snapshot-1"},
        {"claim": "a b"},
        {"size": 1},
        {"deleted_at": -1},
    ],
)
def test_an_invalid_record_is_skipped(change):
    assert deleted.decode(json.dumps([RECORD._replace(**change), RECORD, [], 7])) == [RECORD]


@pytest.mark.parametrize("text", ["", "{", "{}", "[" * 5000])
def test_an_invalid_text_has_no_records(text):
    assert deleted.decode(text) == []


def test_a_claim_gets_back_the_labels_by_which_its_tools_know_it():
    wanted = ObjectMeta(labels={"a.b/c": "d_e", "f": ""}, annotations={"meta.helm.sh/x": "shop"})
    claim = core.PersistentVolumeClaim(metadata=wanted)
    claim.metadata.annotations.update({"other": "1", "meta.helm.sh/y": "a,b=c"})
    (record,) = deleted.decode(
        deleted.encode([RECORD._replace(claim_labels=deleted.labels_text(claim))])
    )
    deleted.restore_labels(found := ObjectMeta(), record.claim_labels)
    assert found == wanted
    claim.metadata.labels.update({f"label-{number}": "x" * 63 for number in range(100)})
    assert deleted.decode(
        deleted.encode([RECORD._replace(claim_labels=deleted.labels_text(claim))])
    )


def test_a_node_cannot_list_a_volume_of_the_pool():
    meta = ObjectMeta(annotations={deleted.ANNOTATION: deleted.encode([RECORD, POOLED])})
    assert deleted.listed_in(meta, is_node=True) == [RECORD]
    assert deleted.listed_in(meta, is_node=False) == [POOLED]


def test_a_volume_is_due_after_a_week():
    assert deleted.due([RECORD], 5 + 7 * 86400 - 1) == []
    assert deleted.due([RECORD], 5 + 7 * 86400) == [RECORD]


@pytest.mark.parametrize("labels", ["", "x" * 1024])
def test_a_busy_namespace_displaces_only_its_own_volumes(labels):
    busy = [
        RECORD._replace(handle=f"pvc-{n}", deleted_at=10 + n, namespace="ci", claim_labels=labels)
        for n in range(deleted.KEPT_MAX + 20)
    ]
    kept = deleted.within_limits([*busy, RECORD])
    assert kept == [RECORD, *busy[-len(kept) + 1 :]]
    assert deleted.decode(deleted.encode(kept)) == kept
    assert deleted.due([*busy, RECORD], 1000) == busy[: -len(kept) + 1]


@pytest.mark.parametrize(
    ("name", "annotations", "is_temporary"),
    [
        ("db-0-scratch", {}, True),
        ("data-db-0", {}, False),
        ("data-db-0", {deleted.ERASE: "true"}, True),
    ],
)
def test_of_the_claims_that_a_pod_owns_only_ephemeral_ones_are_temporary(
    name, annotations, is_temporary
):
    owners = [{"kind": "Pod", "name": "db-0"}]
    meta = ObjectMeta(name=name, annotations=annotations, ownerReferences=owners)
    assert deleted.is_temporary(core.PersistentVolumeClaim(metadata=meta)) == is_temporary


@pytest.mark.parametrize(
    ("namespace", "claim", "is_kept"),
    [
        ("kube-system", "holdfast-move-1", False),
        ("kube-system", "holdfast-restore-1", False),
        ("shop", "holdfast-restore-1", True),
    ],
)
def test_the_volumes_of_helpers_are_not_kept(namespace, claim, is_kept):
    volume = deleted.build_volume(RECORD._replace(namespace=namespace, claim=claim), "pvc-a", "n1")
    assert deleted.is_kept(volume) == is_kept
    deleted.discard(volume)
    assert not deleted.is_kept(volume)
