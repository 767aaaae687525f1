"""Test the division of replicas, and the validation of Placements."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api import codec
from holdfast.api.features.federation import placements
from holdfast.api.features.federation.rules import default_placement, validate_placement
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.placements.v1.placements_pb2 import Placement
from holdfast.api.values import names

WEIGHTS = st.dictionaries(st.sampled_from("abcdef"), st.integers(0, 9), min_size=2)


@given(st.integers(0, 50), WEIGHTS)
def test_no_share_shrinks_when_a_cluster_is_lost_or_a_replica_is_added(
    replicas: int, weights: dict[str, int]
) -> None:
    shares = placements.divide(replicas, weights, "seed")
    assert sum(shares.values()) == replicas
    survivors = dict(list(weights.items())[1:])
    for larger in (
        placements.divide(replicas, survivors, "seed"),
        placements.divide(replicas + 1, weights, "seed"),
    ):
        assert all(share >= shares[name] for name, share in larger.items())


def test_single_replicas_and_jobs_spread_over_the_clusters_with_a_weight() -> None:
    weights, seeds = {"a": 1, "b": 1, "standby": 0}, [str(number) for number in range(20)]
    assert {placements.divide(1, weights, seed)["a"] for seed in seeds} == {0, 1}
    assert {placements.choose_owner(weights, seed) for seed in seeds} == {"a", "b"}


def test_long_names_stay_valid_and_distinct() -> None:
    first, second = (placements.placed_name("secrets", "n" * 63, "a." * 120 + end) for end in "xy")
    assert first != second
    assert not names.subdomain(first)


def _override(**fields: str) -> dict[str, Any]:
    return {"overrides": [{"cluster": "eu", "kind": "Deployment", "patch": "{}", **fields}]}


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"replicaMode": "Spread"}, "spec.replicaMode"),
        ({"rollout": "Slowly"}, "spec.rollout"),
        ({"clusters": [{}]}, "spec.clusters[0].name"),
        ({"clusters": [{"name": "eu", "selector": {}}]}, "spec.clusters[0].selector"),
        ({"clusters": [{"name": "eu"}, {"name": "eu"}]}, "spec.clusters[1].name"),
        ({"clusters": [{"name": "eu", "weight": -1}]}, "spec.clusters[0].weight"),
        (_override(kind="Secret"), "spec.overrides[0].kind"),
        (_override(kind="Role"), "spec.overrides[0].kind"),
        (_override(patch="a: ["), "spec.overrides[0].patch"),
        (_override(patch="- a"), "spec.overrides[0].patch"),
        (_override(patch="spec: {replicas: 1}"), "spec.overrides[0].patch"),
        (_override(patch="metadata: {namespace: other}"), "spec.overrides[0].patch"),
    ],
)
def test_an_invalid_placement_gets_one_error_that_names_the_field(
    spec: dict[str, Any], field: str
) -> None:
    placement, errors = codec.from_json(Placement, {"spec": spec})[0], FieldErrors()
    default_placement(placement)
    validate_placement(placement, errors)
    assert [error.field for error in errors] == [field]
