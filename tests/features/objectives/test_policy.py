"""Tests for the scaling policy, against the queueing simulation. A pod saturates at 25 a second."""

from __future__ import annotations

import pytest

from holdfast.control.features.objectives.policy import ScalingReason
from tests.features.objectives.queueing import Application, PolicyRun, QueueingModel


@pytest.mark.parametrize("application", [Application(), Application(3, 0.12)])
def test_a_steady_load_settles_on_few_pods(application: Application) -> None:
    model = PolicyRun(QueueingModel(lambda _: 60, application, replicas=12)).run(900)
    assert model.attainment >= 0.99
    assert set(model.history[-300:]) <= {3, 4, 5}
    assert model.reversals <= 8


def test_a_step_is_answered_within_seconds() -> None:
    run = PolicyRun(QueueingModel(lambda t: 100 if t >= 60 else 30), capacity=18)
    assert run.run(65).replicas >= 4
    bad = run.run(55).bad
    assert run.run(60).bad - bad <= 60
    assert run.model.replicas <= 9


def test_a_known_capacity_scales_ahead_of_a_ramp() -> None:
    model = PolicyRun(QueueingModel(lambda t: 20 + t / 4), capacity=17).run(400)
    assert model.attainment >= 0.99
    assert 6 <= model.replicas <= 8


def test_a_first_ramp_is_noticed_before_requests_are_slow() -> None:
    model = PolicyRun(QueueingModel(lambda t: 20 + t / 5, replicas=2)).run(400)
    assert model.attainment >= 0.995


def test_a_pause_of_all_pods_adds_none() -> None:
    run = PolicyRun(QueueingModel(lambda _: 30, Application(pauses_every_s=150), replicas=3))
    assert set(run.run(500, minimum=3).history) == {3}


def test_the_pods_for_a_sudden_rise_stay_while_the_budget_is_small() -> None:
    def rate(second: int) -> float:
        return 70 if 60 <= second < 120 else 30

    short, ample = (PolicyRun(QueueingModel(rate, replicas=5), capacity=18) for _ in range(2))
    for run in (short, ample):
        run.run(120, minimum=5)
    assert short.run(100).replicas >= 4
    assert ample.run(100, spare_budget=1e6).replicas <= 3


def test_recurring_spikes_meet_the_objective() -> None:
    run = PolicyRun(QueueingModel(lambda t: 70 if t % 120 >= 100 else 35, replicas=4))
    assert run.run(2400).attainment >= 0.99


@pytest.mark.parametrize("slow_share", [0.1, 1.0])
def test_pods_that_do_not_help_are_given_back(slow_share: float) -> None:
    run = PolicyRun(QueueingModel(lambda _: 30, Application(slow_share=slow_share), replicas=3))
    model = run.run(400)
    assert max(model.history) > 3
    assert (set(model.history[-200:]), run.reasons[-1]) == ({3}, ScalingReason.FUTILE)


def test_errors_without_overload_add_no_pods() -> None:
    run = PolicyRun(QueueingModel(lambda _: 30, replicas=3))
    run.run(100, minimum=3).application.error_share = 0.2
    assert set(run.run(300, minimum=3).history) == {3}
    assert run.reasons[-1] is ScalingReason.ERRORS


def test_errors_from_overload_add_pods() -> None:
    shedding = Application(sheds_after_s=0.15)
    run = PolicyRun(QueueingModel(lambda t: 90 if t >= 60 else 20, shedding))
    assert run.run(120, minimum=2).replicas >= 4


@pytest.mark.parametrize(
    ("rate", "overrides"),
    [(0, {}), (5, {"incomplete": "a gateway is missing"}), (5, {"is_rolling_out": True})],
)
def test_nothing_is_removed_in_doubt(rate: float, overrides: dict[str, object]) -> None:
    run = PolicyRun(QueueingModel(lambda _: rate, replicas=6), capacity=20)
    assert run.run(300, **overrides).replicas == 6


def test_a_trickle_ends_on_one_pod() -> None:
    assert PolicyRun(QueueingModel(lambda _: 0.2, replicas=10)).run(900).replicas == 1


def test_a_faster_revision_is_relearned() -> None:
    run = PolicyRun(QueueingModel(lambda _: 100, Application(service_s=0.01), 6), capacity=18)
    assert run.run(600, revision="2", spare_budget=1e6).replicas <= 2
