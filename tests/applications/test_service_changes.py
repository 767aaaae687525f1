"""A release says what it does to each service, with names and without values."""

import pytest

from holdfast.applications.commands.releases.release_text import plan_lines
from tests.support.releases import Shop, services


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    return shop


def plan_of(shop, width=None):
    return plan_lines(shop.releases[-1], width)


async def test_a_first_release_adds_every_service(shop):
    assert plan_of(shop) == [
        "Plan of release 1:",
        "  db      new service; image db:1; creates a volume at /data",
        "  task    new service; image app:1; adds COLOR",
        "  web     new service; image app:1; adds COLOR; serves shop.test",
        "  worker  new service; image app:1; adds COLOR",
        "  Roles: task, web, worker (code); db (data)",
        "  Volumes: shop-data (data)",
    ]
    assert plan_of(shop, 50)[4:6] == [
        "  web     new service; image app:1; adds COLOR;",
        "          serves shop.test",
    ]


async def test_a_change_names_its_variables_and_has_no_value(shop):
    described = services(worker="app:2", hosts=["new.test"], release="migrate")
    described["web"] |= {"environment": {"TOKEN": "hunter2"}, "command": "serve"}
    described["worker"] |= {"environment": {"COLOR": "hunter2"}, "scale": 2}
    del described["task"]
    await shop.deploy(described, allowHostRemoval=True, allowServiceRemoval=True)
    assert plan_of(shop) == [
        "Plan of release 2:",
        "  task    removed",
        "  web     adds TOKEN; removes COLOR; serves new.test; stops serving shop.test;"
        " changes its command, release command; runs its release command",
        "  worker  image app:2; changes COLOR; scales from 1 to 2",
        "  Unchanged: db",
    ]
    assert "hunter2" not in str(shop.releases[-1])


async def test_only_a_release_without_changes_calls_every_service_unchanged(shop):
    await shop.deploy(services())
    assert plan_of(shop) == ["Plan:", "  Unchanged: db, task, web, worker"]

    described = services()
    described["db"] |= {"stop_grace_period": "1m"}
    await shop.deploy(described)
    assert plan_of(shop)[1] == "  db  changes its settings"


async def test_the_plan_includes_the_edits_that_a_release_replaces(shop):
    def edit(deployment):
        deployment.spec.template.spec.containers[0].image = "app:edited"

    await shop.world.change("deployments.apps", "worker", edit)
    await shop.deploy(services())
    assert plan_of(shop)[1:] == ["  worker  image app:1", "  Unchanged: db, task, web"]
