"""Test that in-tree cloud volumes and classes are translated to CSI as in Kubernetes.

The `record` script saves the results of csi-translation-lib for clouds.yaml in clouds.jsonl.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.objects.storage import csi_migration
from tests.support.objects import decoded

HERE = Path(__file__).parent
MANIFESTS = [document.tree for document in codec.load_yaml((HERE / "clouds.yaml").read_bytes())]
ANSWERS = [json.loads(line) for line in (HERE / "clouds.jsonl").read_text().splitlines()]
RESOURCE_NAMES = {
    "PersistentVolume": "persistentvolumes",
    "StorageClass": "storageclasses",
    "Pod": "pods",
}
"""The resource name of each kind."""


def read(tree: Any) -> Any:
    """Decode a manifest into its protobuf message."""
    message = decoded(kinds.by_word(RESOURCE_NAMES[tree["kind"]]).message, tree)
    codec.normalize(message)
    return message


def volume(tree: Any) -> Any:
    """Return the spec of a recorded volume.

    Its name is ignored, because the library makes it up.
    """
    return read({"kind": "PersistentVolume", **tree}).spec


def test_every_manifest_has_a_recorded_result() -> None:
    assert len(MANIFESTS) == len(ANSWERS)


@pytest.mark.parametrize(
    ("tree", "answer"),
    list(zip(MANIFESTS, ANSWERS, strict=False)),
    ids=[tree["metadata"]["name"] for tree in MANIFESTS],
)
def test_translation_matches_kubernetes(tree: Any, answer: Any) -> None:
    message = read(tree)
    translate = (
        csi_migration.storage_class if tree["kind"] == "StorageClass" else csi_migration.volume
    )
    if "error" in answer:
        with pytest.raises(ValueError, match=r"vol-|in one region|in both parameters"):
            translate(message)
    elif tree["kind"] == "Pod":
        translated = [csi_migration.inline(entry, "web") for entry in message.spec.volumes]
        assert [entry and entry.spec for entry in translated] == [*map(volume, answer)]
    elif tree["kind"] == "StorageClass":
        assert translate(message) == read({"kind": "StorageClass", **answer})
    else:
        assert translate(message).spec == volume(answer)
