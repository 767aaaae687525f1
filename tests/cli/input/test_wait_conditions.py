"""Test that the conditions of `wait --for` are parsed and evaluated as in kubectl."""

from __future__ import annotations

from typing import Any

import click
import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.input import wait_conditions
from holdfast.cli.waits import parse_duration, parse_timeout

READY = {"type": "Ready", "status": "True"}
POD: dict[str, Any] = {
    "metadata": {"name": "a", "generation": 2},
    "status": {"phase": "Running", "conditions": [READY], "list": [1, 2]},
}


def is_met(text: str, tree: dict[str, Any] | None = POD) -> bool:
    (condition,) = wait_conditions.parse([text])
    return condition.holds(tree)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("condition=Ready", True),
        ("condition=ready=TRUE", True),
        ("condition=Ready=False", False),
        ("condition=Other", False),
        ("jsonpath={.status.phase}=Running", True),
        ("jsonpath='{.status.phase}'=Running".replace("'", ""), True),
        ("jsonpath=.status.phase=Running", True),
        ("jsonpath=status.phase='Running'", True),
        ("jsonpath={.status.phase}=Pending", False),
        ("jsonpath={.status.phase}", True),
        ("jsonpath={.status.hostIP}", False),
        ('jsonpath={.status.conditions[?(@.type=="Ready")].status}=True', True),
        ("create", True),
        ("Delete", False),
    ],
)
def test_forms(text: str, expected: bool) -> None:
    assert is_met(text) is expected


def test_a_condition_of_an_earlier_generation_is_not_met() -> None:
    old = {**POD, "status": {"conditions": [READY], "observedGeneration": 1}}
    assert not is_met("condition=Ready", old)
    observed = {
        **old,
        "status": {**old["status"], "conditions": [{**READY, "observedGeneration": 2}]},
    }
    assert is_met("condition=Ready", observed)


def test_several_conditions_are_met_in_order_with_create_first() -> None:
    conditions = wait_conditions.parse(["condition=Ready", "create"])
    assert [condition.text for condition in conditions] == ["create", "condition=Ready"]
    assert wait_conditions.count_met(conditions, None) == 0
    assert wait_conditions.count_met(conditions, {"metadata": {}}) == 1
    assert wait_conditions.count_met(conditions, POD) == 2


def test_invalid_conditions_are_rejected() -> None:
    for text in ("ready", "condition=", "jsonpath={.a}="):
        with pytest.raises(click.UsageError):
            wait_conditions.parse([text])
    with pytest.raises(ApiError, match="bad JSONPath"):
        wait_conditions.parse(["jsonpath={.a[}=1"])
    with pytest.raises(ApiError, match="one value"):
        is_met("jsonpath={.status.list}=1")


def test_go_durations() -> None:
    texts = ("90", "1m30s", "1.5m", "500ms", "1h0m0s", "0")
    assert [parse_duration(text) for text in texts] == [90, 90, 90, 0.5, 3600, 0]
    assert parse_timeout("-1s") is None and parse_timeout("-1") is None
    for text in ("", "5 minutes", "1y", "-1s"):
        with pytest.raises(click.BadParameter):
            parse_duration(text)
