"""Test that `why` names the policy that keeps a failing pod from a Service which it needs."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects.network_policy import RESOURCE
from holdfast.control.controllers import create_controllers
from holdfast.control.features.networkpolicy import service_references
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.features.networkpolicy.denials import DENIED, add_isolated_database, make_unready
from tests.features.rollouts.releases import AUTO, DEPLOYMENTS, Release
from tests.support.diagnosis import named_manifest, why
from tests.support.objects import deployment
from tests.support.plans import state
from tests.support.world import World

URL = "postgres://shop:hunter2@db:5432/shop"
FROM_SECRET = {"envFrom": [{"secretRef": {"name": "web-env"}}]}


async def site(container: dict[str, Any], depends_on: str = "", url: str = URL) -> World:
    """Return a cluster with deployment/web, whose pod is ready."""
    world = await World().boot()
    await world.node()
    await world.create("secrets", named_manifest("web-env", stringData={"DATABASE_URL": url}))
    await world.create("configmaps", named_manifest("settings", data={"host": "db.default.svc"}))
    web = deployment(1)
    web["spec"]["template"]["spec"]["containers"][0] |= container
    await world.create("deployments.apps", web)
    world.start(*create_controllers())
    await world.settle()
    if depends_on:
        annotations = {"holdfast.dev/depends-on": depends_on}
        await world.change(
            "deployments.apps", "web", lambda item: item.metadata.annotations.update(annotations)
        )
    return world


@pytest.mark.parametrize(
    ("container", "depends_on"),
    [
        (FROM_SECRET, ""),
        (
            {
                "env": [
                    {
                        "name": "X",
                        "valueFrom": {"secretKeyRef": {"name": "web-env", "key": "DATABASE_URL"}},
                    }
                ]
            },
            "",
        ),
        (
            {
                "env": [
                    {
                        "name": "PGHOST",
                        "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "host"}},
                    }
                ]
            },
            "",
        ),
        ({"command": ["serve", "--database", "db-0.db:5432"]}, ""),
        ({}, "service/db"),
    ],
)
async def test_the_policy_is_named_only_for_a_problem(container: Any, depends_on: str) -> None:
    world = await site(container, depends_on)
    await add_isolated_database(world)
    await world.settle()
    assert "NetworkPolicy" not in await why(world, "deployments.apps", "web")
    name = await make_unready(world)
    for text in (await why(world, "deployments.apps", "web"), await why(world, "pods", name)):
        assert text.count(DENIED) == 1
        assert "holdfast why connection deployment/web service/db:5432 -n default" in text
        assert "hunter2" not in text
    assert DENIED in state(world, "deployments.apps")


@pytest.mark.parametrize(
    ("url", "ingress", "service", "is_denied"),
    [
        (URL, [{"ports": [{"port": 5432}]}], {}, False),
        (URL, [{"ports": [{"port": 80}]}], {}, True),
        ("postgres://other/db", [], {}, False),
        ("postgres://db/shop", [], {"clusterIP": "None"}, True),
        ("postgres://db/shop", [{"ports": [{"port": 5432}]}], {"clusterIP": "None"}, False),
        ("postgres://db:6543/shop", [], {"clusterIP": "None"}, True),
    ],
)
async def test_ports(url: str, ingress: list[Any], service: Any, is_denied: bool) -> None:
    world = await site(FROM_SECRET, url=url)
    await add_isolated_database(world, *ingress, **service)
    text = await why(world, "pods", await make_unready(world))
    assert (DENIED in text) is is_denied
    assert "6543" not in text


@pytest.mark.parametrize(
    ("hidden", "is_named"), [("secrets", True), (RESOURCE, False), ("services", False)]
)
async def test_permissions(hidden: str, is_named: bool) -> None:
    world = await site(FROM_SECRET)
    await add_isolated_database(world)
    entry = world.cache.get("pods", "default", await make_unready(world))
    context = DiagnosisContext(world.cache, world.now, lambda _, resource, *__: resource != hidden)
    assert (DENIED in " ".join(context.rules.examine(context, entry).causes)) is is_named


@pytest.mark.parametrize(
    ("variable", "value", "hosts"),
    [
        ("DATABASE_URL", URL, {("db", 5432)}),
        ("X", "jdbc:mysql://db/shop", {("db", 0)}),
        ("X", "redis://:p@ss@cache", {("cache", 0)}),
        ("X", "postgres://user:1234/5@db/shop", set()),
        ("X", "user=shop host=db password=secret", {("db", 0)}),
        ("DSN", "shop:secret@tcp(db:3306)/shop", {("db", 3306)}),
        ("WORDPRESS_DB_HOST", "db:3306", {("db", 3306)}),
        ("REDMINE_DB_POSTGRES", "db", {("db", 0)}),
        ("KAFKA_BROKERS", "a:9092,b:9092", {("a", 9092), ("b", 9092)}),
        ("DB_PASSWORD", "db", set()),
        ("ALLOWED_HOSTS", "web", set()),
        ("", "psql -h db shop", {("db", 0)}),
        ("", "rails db:migrate", set()),
    ],
)
def test_hosts(variable: str, value: str, hosts: set[tuple[str, int]]) -> None:
    assert set(service_references.hosts_in(variable, value)) == hosts


async def test_the_policy_is_named_after_a_rollback() -> None:
    release = await Release.create(DEPLOYMENTS, AUTO)
    await add_isolated_database(release.world)

    def change(workload: Any) -> None:
        container = workload.spec.template.spec.containers[0]
        container.image = "broken"
        container.env.add(name="DB_HOST", value="db")

    await release.world.change(DEPLOYMENTS, "web", change)
    await release.world.settle()
    await release.world.wait(610)
    assert release.failure
    assert DENIED in await why(release.world, DEPLOYMENTS, "web")
