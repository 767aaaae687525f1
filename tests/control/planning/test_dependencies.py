"""Tests for what `why` and `plan` say about dependencies."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.dependencies import DEPLOYMENTS, JOBS
from tests.features.dependencies.manifests import (
    job,
    pods,
    running_world,
    service,
    settle,
    workload,
)
from tests.support.placement import cluster, node_manifest, why_reply
from tests.support.plans import creation, plan


async def test_why_follows_the_chain_to_the_failing_pod() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web", "service/api"))
    await world.create("services", service("api"))
    await world.create(DEPLOYMENTS, workload("api", "job/migrate"))
    await world.create(JOBS, job("migrate"))
    await settle(world)

    def crash(pod: Any) -> None:
        pod.status.containerStatuses.add(name="main").state.terminated.exitCode = 3

    failing = pods(world, "migrate")[0].metadata.name
    await world.change("pods", failing, crash, "status")
    chain = (
        "it waits for service/api, whose deployment/api waits for job/migrate, "
        f"whose pod {failing} fails: container main ended with exit code 3"
    )
    assert chain in (await why_reply(world, "web", DEPLOYMENTS)).troubles[0].sentences
    reply = await why_reply(world, pods(world, "web")[0].metadata.name)
    assert f"deployment/web: {chain}" in reply.troubles[0].sentences


async def test_plan_predicts_the_order_and_reports_only_waits_that_remain() -> None:
    world = await cluster(node_manifest("n1"))
    web = creation(DEPLOYMENTS, workload("web", "service/db, job/migrate"))
    migrate = creation(JOBS, job("migrate", "service/db"))
    database = creation("services", service("db")), creation(DEPLOYMENTS, workload("db"))
    reply = await plan(world, web, migrate, *database)
    assert reply.remarks == ["start order: deployment/db; then job/migrate; then deployment/web"]
    assert not (reply.waiting or reply.blocked or reply.warnings)
    assert [dict(effect.nodes) for effect in reply.effects] == [{"n1": 1}] * 3
    reply = await plan(world, web, *database)
    assert reply.remarks == ["deployment/web: it waits for job/migrate, which does not exist"]
    assert (reply.blocked, len(reply.waiting)) == (1, 0)
