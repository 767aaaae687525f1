"""Tests for the changes that a suspended Job's pod template allows."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.batch.v1 import batch_pb2 as batch
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules.jobs import validate_job_update

STARTED = {"startTime": {"seconds": 1}}
SUSPENDED = {"conditions": [{"type": "Suspended", "status": "True"}]}
MAIN = {"name": "main", "image": "work"}
RESIZED = {**MAIN, "resources": {"requests": {"cpu": {"string": "2"}}}}


def is_allowed(pod_spec: dict[str, Any], suspend: bool, status: dict[str, Any]) -> bool:
    """Return whether a Job with `suspend` and `status` may change these fields of its pods."""
    original = {"containers": [MAIN], "initContainers": [MAIN]}
    old = batch.Job(spec={"suspend": suspend, "template": {"spec": original}}, status=status)
    new = batch.Job(spec={"template": {"spec": original | pod_spec}})
    errors = FieldErrors()
    validate_job_update(old, new, errors)
    return not errors


@pytest.mark.parametrize(
    ("pod_spec", "allowed"),
    [
        ({"containers": [RESIZED]}, True),
        ({"initContainers": [RESIZED]}, True),
        ({"nodeSelector": {"disk": "ssd"}}, True),
        ({"containers": [{**RESIZED, "image": "other"}]}, False),
        ({"containers": [MAIN, RESIZED]}, False),
    ],
)
def test_only_resources_and_scheduling_may_change(pod_spec: dict[str, Any], allowed: bool) -> None:
    assert is_allowed(pod_spec, True, {}) == allowed


@pytest.mark.parametrize(
    ("suspend", "status", "allowed"),
    [
        (False, {}, False),
        (True, STARTED, False),
        (True, STARTED | SUSPENDED, True),
        (True, {**SUSPENDED, "active": 1}, False),
    ],
)
def test_the_job_must_have_stopped(suspend: bool, status: dict[str, Any], allowed: bool) -> None:
    assert is_allowed({"containers": [RESIZED]}, suspend, status) == allowed
