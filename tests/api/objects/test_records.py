"""Test that any text in the annotations of applications is ignored or gets a sentence."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import configuration, cost, dependencies, rollouts

_BINDING = '{"bindings":[{"resource":%s,"name":%s,"source":"a","seen":"b","used":"b"}]}'


def annotated(key: str, text: str) -> apps.Deployment:
    return apps.Deployment(metadata={"annotations": {key: text}})


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("[" * 200_000, id="deep"),
        "null",
        '{"error":7}',
        '{"error":"\\ud800"}',
        '{"changed":[1]}',
        _BINDING % ('"secrets"', "[]"),
        _BINDING % ('"~signingkeys"', '"a"'),
    ],
)
def test_a_bad_configuration_record_is_empty(text: str) -> None:
    record = configuration.record_of(annotated(configuration.RECORD, text))
    assert record == configuration.ConfigurationRecord()


@pytest.mark.parametrize(
    "field", ['"since":NaN', '"since":"inf"', '"before":[["",1e999,0]]', '"message":"\\ud800"']
)
def test_a_bad_rollout_record_is_ignored(field: str) -> None:
    assert rollouts.record_of(annotated(rollouts.RECORD, f'{{"phase":"Failed",{field}}}')) is None


def test_a_bad_dependency_status_is_empty() -> None:
    workload = annotated(dependencies.STATUS, '{"problem":"\\ud800"}')
    assert dependencies.status_of(workload) == dependencies.DependencyStatus()


@pytest.mark.parametrize(
    ("parse", "start", "filler", "end", "detail"),
    [
        (rollouts.parse_steps, "5%:", "1", "", "is not a duration"),
        (rollouts.parse_steps, "5%:", "1", "s", "too long a duration"),
        (dependencies.parse, "job/a", " ", "", "at most 10000 characters"),
        (configuration.parse_selection, "secret/a", " ", "", "at most 100 objects"),
        (cost.parse_rate, "3$/h", " ", "", "must be an amount"),
    ],
)
def test_very_long_values_are_rejected(
    parse: Callable[[str], object], start: str, filler: str, end: str, detail: str
) -> None:
    with pytest.raises(ValueError, match=detail):
        parse(start + filler * 200_000 + end)
