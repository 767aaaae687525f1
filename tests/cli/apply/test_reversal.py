"""Test which fields an atomic apply takes back."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.objects import configuration, dependencies
from holdfast.cli.apply.reversal import (
    IrreversibleError,
    check_deletable,
    reverse_fields,
    reverse_patch,
)
from holdfast.cli.apply.writes import AppliedChange


@pytest.mark.parametrize(
    ("before", "after", "live", "patch"),
    [
        ({"a": 1}, {"a": 2}, {"a": 2, "b": 3}, {"a": 1}),
        ({"a": 1}, {"a": 2}, {"a": 1}, {}),
        ({"a": 1}, {}, {}, {"a": 1}),
        ({"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 2, "b": 5}, {"a": 1}),
        ({}, {"m": {"a": 1}}, {"m": {"a": 1}}, {"m": None}),
        ({}, {"m": {"a": 1}}, {"m": {"a": 1, "b": 2}}, {"m": {"a": None}}),
        ({"m": {"a": 1}}, {"m": {"b": 1}}, {"m": {"b": 1}}, {"m": {"a": 1, "b": None}}),
        ({"m": {"a": 1}}, {}, {"m": {"b": 2}}, {"m": {"a": 1}}),
    ],
)
def test_only_the_changed_fields_return(before: Any, after: Any, live: Any, patch: Any) -> None:
    assert reverse_fields(before, after, live) == patch


@pytest.mark.parametrize("live", [{"m": {"a": [2, 3]}}, {"m": {}}, {}])
def test_a_later_change_is_never_overwritten(live: Any) -> None:
    with pytest.raises(IrreversibleError, match="someone else has changed m"):
        reverse_fields({"m": {"a": [1]}}, {"m": {"a": [2]}}, live)


@pytest.mark.parametrize("annotation", [configuration.RECORD, dependencies.STATUS])
def test_the_records_of_controllers_do_not_block_the_way_back(annotation: str) -> None:
    def deployment(replicas: int, record: str) -> tuple[Any, Any]:
        metadata = {"name": "web", "annotations": {annotation: record}}
        header = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata}
        return codec.decode_object(header | {"spec": {"replicas": replicas}})

    (kind, before), (_, after), (_, live) = map(deployment, (1, 2, 2), "abc")
    change = AppliedChange(kind, BulkKey(kind.resource, "", "web"), "configured", before, after)
    assert reverse_patch(change, live) == {"spec": {"replicas": 1}}


def test_an_object_that_someone_else_has_just_created_is_not_deleted() -> None:
    managers = [{"manager": "kubectl", "operation": "Apply"}, {"manager": "helm"}]
    metadata = {"name": "a", "managedFields": managers}
    kind, live = codec.decode_object(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    )
    change = AppliedChange(kind, BulkKey(kind.resource, "default", "a"), "created", None, live)
    with pytest.raises(IrreversibleError, match="someone else has created it"):
        check_deletable(change, live)
