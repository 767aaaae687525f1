"""Rates, and what a pod costs on a node."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta, Quantity
from holdfast.api.objects import cost
from holdfast.api.objects.cost import Rate


def quantities(values: dict[str, str]) -> dict[str, Quantity]:
    return {name: Quantity(string=text) for name, text in values.items()}


@pytest.mark.parametrize(
    ("text", "formatted"),
    [
        ("3$/h", "3$/h"),
        ("$3/h", "3$/h"),
        ("0.5 usd / hour", "0.50$/h"),
        ("0.12 EUR/h", "0.12€/h"),
        ("40€/month", "0.0548€/h"),
        ("CHF 48/day", "2 CHF/h"),
        ("0.12USD-per-h", "0.12$/h"),
        ("1234.567$/h", "1234.57$/h"),
        ("0$/h", "0$/h"),
    ],
)
def test_rates_are_parsed_and_formatted(text: str, formatted: str) -> None:
    assert cost.format_rate(cost.parse_rate(text)) == formatted
    assert cost.parse_rate(formatted).currency == cost.parse_rate(text).currency


@pytest.mark.parametrize("text", ["", "3", "3/h", "3$", "-1$/h", "$3$/h", "1e9$/h", "3$/week"])
def test_invalid_rates_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="month"):
        cost.parse_rate(text)


@pytest.mark.parametrize(
    ("requests", "limits", "amount"),
    [
        ({"cpu": "1", "memory": "1Gi"}, {}, 2),
        ({"cpu": "1", "memory": "8Gi"}, {}, 4),
        ({}, {"cpu": "2"}, 4),
        ({"cpu": "1"}, {"cpu": "2"}, 2),
        ({"cpu": "1"}, {"example.com/gpu": "1"}, 8),
        ({"cpu": "9"}, {}, 8),
        ({}, {}, 0.08),
    ],
)
def test_a_pod_costs_its_dominant_share(
    requests: dict[str, str], limits: dict[str, str], amount: float
) -> None:
    allocatable = {"cpu": "4", "memory": "16Gi", "pods": "100", "example.com/gpu": "1"}
    node = core.Node(
        metadata=ObjectMeta(annotations={cost.PRICE: "8$/h"}, labels={cost.PRICE: "1EUR-per-h"}),
        status=core.NodeStatus(allocatable=quantities(allocatable)),
    )
    resources = core.ResourceRequirements(requests=quantities(requests), limits=quantities(limits))
    spec = core.PodSpec(containers=[core.Container(resources=resources)])
    assert cost.pod_rate(spec, node) == Rate(amount, "$")
    assert cost.pod_rate(spec, core.Node()) is None
