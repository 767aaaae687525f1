"""Tests for the HPA's replica bounds, scaling policies and stabilization windows.

The tests pass the time explicitly. One of them compares the results with `naive.Normalizer`, a
plain model of the same rules.
"""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
from holdfast.control.controllers.hpa import normalization
from holdfast.control.controllers.hpa.normalization import ReplicaBounds, ScaleHistory
from tests.control.controllers.hpa.naive import Normalizer


class FakeTarget:
    """A scale target that adopts each normalized replica count.

    `least` and `most` are minReplicas and maxReplicas. `rules` holds the scale-up and the
    scale-down rules, each as (stabilization window in s, select policy, policies). A policy is
    (type, value, period in s).
    """

    def __init__(
        self, current: int, min_replicas: int, max_replicas: int, rules: Any = None
    ) -> None:
        self.current, self.least, self.most = current, min_replicas, max_replicas
        self.behavior = behavior(rules) if rules else None
        self.history = ScaleHistory({current: 0.0})
        self.limited = ""  # The reason why the last result was limited, or "".

    def sync(self, wanted: int, now: float) -> int:
        """Scale towards the recommendation `wanted` at the time `now`, and return the new count."""
        bounds = ReplicaBounds(self.least, self.most, self.current)
        if self.behavior is None:
            normalized = normalization.normalize(bounds, wanted, self.history, now)
        else:
            normalized = normalization.normalize_with_behavior(
                self.behavior, bounds, wanted, self.history, now
            )
        retention_s = normalization.retention_s(self.behavior)
        self.history.recommend(wanted, now, retention_s)
        if normalized.replicas != self.current:
            self.history.record_scale_event(normalized.replicas - self.current, now, retention_s)
        self.current, self.limited = (
            normalized.replicas,
            normalized.limited[0] if normalized.is_limited else "",
        )
        return self.current


def behavior(rules: Any) -> autoscaling.HorizontalPodAutoscalerBehavior:
    """Convert `rules`, in the form that `naive.Normalizer` takes, to an HPA's `spec.behavior`."""
    message = autoscaling.HorizontalPodAutoscalerBehavior()
    for direction, (window_s, select, policies) in zip(
        (message.scaleUp, message.scaleDown), rules, strict=True
    ):
        direction.stabilizationWindowSeconds, direction.selectPolicy = window_s, select
        for kind, value, period_s in policies:
            direction.policies.add(type=kind, value=value, periodSeconds=period_s)
    return message


def test_replicas_double_every_fifteen_seconds_regardless_of_the_sync_period() -> None:
    target = FakeTarget(1, 1, 50)
    assert [target.sync(40, second) for second in range(0, 60, 2)] == (
        [4] * 8 + [8] * 8 + [16] * 8 + [32] * 6
    )
    assert target.limited == "ScaleUpLimit"


def test_scale_down_uses_the_highest_recommendation_of_five_minutes() -> None:
    target = FakeTarget(8, 1, 50)
    assert target.sync(5, 10) == 8
    assert target.sync(2, 300) == 8
    assert target.sync(2, 302) == 5
    assert target.sync(2, 311) == 2
    assert target.sync(0, 650) == 1
    assert target.limited == "TooFewReplicas"


def test_custom_windows_and_policies() -> None:
    scale_up = (30, "Max", [("Pods", 2, 10)])
    scale_down = (20, "Min", [("Pods", 1, 10), ("Percent", 50, 10)])
    target = FakeTarget(4, 1, 9, (scale_up, scale_down))
    assert [target.sync(9, second) for second in (10, 20, 29)] == [4, 4, 4]  # Ignores a peak.
    assert [target.sync(9, second) for second in (31, 35, 41, 51, 61)] == [6, 6, 8, 9, 9]
    assert [target.sync(1, second) for second in (70, 80)] == [9, 9]
    assert [target.sync(1, second) for second in (81, 85, 91, 101)] == [8, 8, 7, 6]


def test_scaling_can_be_disabled_in_one_direction() -> None:
    target = FakeTarget(4, 1, 9, ((0, "Max", [("Pods", 9, 1)]), (0, "Disabled", [("Pods", 9, 1)])))
    assert [target.sync(wanted, second) for second, wanted in enumerate((1, 6, 1))] == [4, 6, 6]
    assert target.limited == "ScaleDownLimit"


POLICIES = st.lists(
    st.tuples(
        st.sampled_from(["Pods", "Percent"]), st.integers(1, 120), st.sampled_from([15, 40, 90])
    ),
    min_size=1,
    max_size=3,
)
RULES = st.tuples(
    st.sampled_from([0, 20, 60, 300]), st.sampled_from(["Max", "Min", "Disabled"]), POLICIES
)


@settings(max_examples=300)
@given(
    start=st.integers(2, 20),
    wanted=st.lists(st.integers(0, 40), min_size=1, max_size=30),
    rules=st.one_of(st.none(), st.tuples(RULES, RULES)),
)
def test_matches_kubernetes_at_a_fifteen_second_sync_period(
    start: int, wanted: list[int], rules: Any
) -> None:
    actual, reference = FakeTarget(start, 2, 20, rules), Normalizer(2, 20, rules)
    current = start
    reference.recommendations.append((start, 0.0))
    for step, recommendation in enumerate(wanted):
        now = step * 15.0
        current = reference.sync(current, recommendation, now)
        assert actual.sync(recommendation, now) == current


@pytest.mark.parametrize("rules", [None, ((0, "Max", [("Pods", 1, 1)]),) * 2])
def test_history_is_bounded(rules: Any) -> None:
    target = FakeTarget(1, 1, 50, rules)
    for second in range(3000):
        target.sync(second // 7 % 50, second)
    assert len(target.history.recommended) <= 50
    assert len(target.history.scale_events) <= 300
