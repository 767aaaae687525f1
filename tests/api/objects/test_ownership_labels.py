"""Test which labels mark ownership, and when they count as copied."""

from __future__ import annotations

import pytest

from holdfast.api.features.federation.placements import PLACED_FROM, REVISION
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects import ownership_labels
from holdfast.api.objects.applysets import PART_OF
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.applications.model.names import PROJECT_LABEL, SERVICE_LABEL


def test_the_labels_of_every_tool_are_left_out() -> None:
    keys = ("app", PART_OF, PROJECT_LABEL, SERVICE_LABEL, PLACED_FROM, REVISION)
    assert ownership_labels.without_ownership(dict.fromkeys(keys, "a")) == {"app": "a"}


@pytest.mark.parametrize(
    ("resource", "label", "manager", "operation", "is_copied"),
    [
        ("services", PART_OF, "restore", "Update", True),
        ("services", PART_OF, "kubectl", "Apply", False),
        ("services", PROJECT_LABEL, "kubectl-expose", "Update", True),
        ("services", PROJECT_LABEL, "kubectl-create", "Update", False),
        ("endpoints", PART_OF, "controller", "Update", True),
        ("configmaps", PART_OF, "restore", "Update", False),
        ("configmaps", REVISION, "placement", "Apply", True),
    ],
)
def test_copies(resource: str, label: str, manager: str, operation: str, is_copied: bool) -> None:
    metadata = ObjectMeta(labels={label: "a"})
    metadata.managedFields.add(manager=manager, operation=operation)
    assert ownership_labels.are_copied(resource, metadata) is is_copied
    metadata.annotations[LAST_APPLIED] = "{}"
    assert not ownership_labels.are_copied(resource, metadata)
