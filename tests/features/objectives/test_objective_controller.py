"""Tests for ServiceLevelObjectives and their controller, in an in-memory cluster."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError
from holdfast.api.features.objectives import slo
from holdfast.api.identity import Identity
from holdfast.control.features.objectives import health as objectives
from holdfast.control.features.objectives import plan
from holdfast.control.features.objectives.ledger import BURN_WINDOWS_S, RequestLedger
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.objectives.scenario import (
    DEPLOYMENTS,
    cluster,
    elect,
    objective,
    reason,
    replicas,
    serve,
)
from tests.support.autoscaling import RESOURCE as HPAS
from tests.support.autoscaling import autoscaler
from tests.support.world import World


@pytest.mark.parametrize(("percent", "ratio"), [("99%", 0.99), (99.9, 0.999), (99, 0.99)])
async def test_percent_may_be_a_number(percent: object, ratio: float) -> None:
    world = await World().boot()
    stored = await world.create(slo.RESOURCE, objective(percent=percent, latency="1.5s"))
    assert slo.service_level(stored) == (ratio, 1500)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("percent", 150),
        ("latency", 200),
        ("latency", "2 parsecs"),
        ("latency", "0.5ms"),
        ("cost", 3),
        ("selector", {}),
        ("window", "1s"),
        ("mode", "Act"),
        ("minReplicas", 0),
        ("maxReplicas", 0),
        ("workloads", ["db"]),
    ],
)
async def test_a_bad_value_gets_one_error(field: str, value: Any) -> None:
    world = await World().boot()
    with pytest.raises(ApiError) as error:
        await world.create(slo.RESOURCE, objective(**{field: value}))
    assert error.value.message.count(f"spec.{field}") == len(error.value.causes) == 1


@pytest.mark.parametrize(("mode", "is_rejected"), [("Scale", True), ("Report", False)])
async def test_acting_needs_the_permission_to_scale(mode: str, is_rejected: bool) -> None:
    world = await World().boot()
    message, _ = codec.from_json(kinds.by_resource(slo.RESOURCE).message, objective(mode=mode))
    intent = Intent(IntentVerb.CREATE, slo.RESOURCE, "", "", message)
    (result,) = await world.registry.commit([intent], Identity("ann", ()))
    assert isinstance(result, ApiError) is is_rejected


async def test_counts_survive_a_leader_change_and_age_out() -> None:
    world = await cluster(mode="Report", window="1h")
    await world.wait(15)
    assert not world.requeue_at
    await serve(world, 10, {200: 995, 201: 3}, failed=2)
    await world.wait(15)
    status = world.get(slo.RESOURCE, "web").status
    assert (status.latency, status.cost, status.errorBudgetRemaining) == ("200ms", "2$/h", "50%")
    elect(world)
    await serve(world, 10, {10: 1000})
    await world.wait(15)
    status = world.get(slo.RESOURCE, "web").status
    assert (status.requests, status.attainment, status.burnRates[0].rate) == (20000, "99.75%", 0.25)
    await world.wait(4 * 86_400)
    assert (reason(world, slo.MET), world.requeue_at) == ("NoRequests", {})


def test_the_ledger_is_bounded_and_restorable() -> None:
    ledger, now = RequestLedger(30 * 86_400), 40 * 86_400
    for at in range(0, now, 300):
        ledger.add(at, 100, 1)
    assert sum(len(tier.counts.split()) for tier in ledger.save()) <= 245
    restored = RequestLedger(ledger.window_s, ledger.save())
    for period_s in (*BURN_WINDOWS_S.values(), ledger.window_s):
        assert restored.last(period_s, now).total == pytest.approx(period_s / 3, rel=0.05)


async def test_one_error_raises_no_alarm() -> None:
    world = await cluster()
    await serve(world, 1, {10: 2}, failed=1)
    assert (reason(world, slo.MET), reason(world, slo.BURNING)) == ("TooFewRequests", "Sustainable")


async def test_the_cost_limits_scaling_and_why_says_so() -> None:
    world = await cluster(cost="$72/day")
    await serve(world, 20, {900: 50})
    assert (replicas(world), reason(world, slo.LIMITED)) == (3, "CostLimit")
    assert {"CostLimit", "FastBurn"} <= {event for event, _ in world.events}
    context = DiagnosisContext(world.cache, world.now)
    entry = world.cache.list(slo.RESOURCE)[0]
    assert "cost more than $72/day" in objectives.diagnose(context, entry, ()).problems[-1]
    assert "would scale deployment/web" in next(plan.plan_remarks(context, [entry.key]))
    workload = world.cache.list(DEPLOYMENTS)[0]
    assert "slo/web" in context.rules.examine(context, workload).summary


async def test_only_one_scaler_acts() -> None:
    world = await cluster()
    await world.create(slo.RESOURCE, objective("second", minReplicas=5))
    await world.create(HPAS, autoscaler())
    await world.settle()
    await world.delete(slo.RESOURCE, "web")
    await world.settle()
    assert (replicas(world), reason(world, slo.ACTIVE, "second")) == (2, "ScaledByAnother")
    await world.delete(HPAS, "web")
    await world.settle()
    assert replicas(world) == 5


async def test_zero_stays_zero() -> None:
    world = await cluster(0)
    await serve(world, 5, {}, failed=50)
    assert (replicas(world), reason(world, slo.ACTIVE)) == (0, "ScaledToZero")


async def test_an_update_without_replicas_keeps_the_count() -> None:
    world = await cluster(4)
    await world.change(DEPLOYMENTS, "web", lambda message: message.spec.ClearField("replicas"))
    assert replicas(world) == 4


@pytest.mark.parametrize("seed", range(8))
async def test_converges_in_any_order_and_after_any_crash(seed: int) -> None:
    world = await cluster(seed=seed, minReplicas=3, cost="3$/h")
    for _ in range(6):
        count = world.rng.randrange(1, 7)
        await world.change(DEPLOYMENTS, "web", lambda m, n=count: setattr(m.spec, "replicas", n))
        for _ in range(world.rng.randrange(8)):
            await world.step()
        if world.rng.random() < 0.5:
            elect(world)
    await world.settle()
    status = world.get(slo.RESOURCE, "web").status
    assert (replicas(world), status.replicas, status.cost) == (3, 3, "3$/h")
    await world.wait(15)
    assert not world.requeue_at
