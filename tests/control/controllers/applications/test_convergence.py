"""Test that a workload with all annotations converges, in any order and after any crash."""

from __future__ import annotations

import pytest

from holdfast.api.objects import readiness, rollouts
from tests.control.controllers.applications.application import Application
from tests.features.rollouts.disturbances import DISTURBANCES, disturb
from tests.features.rollouts.releases import RESOURCES


@pytest.mark.parametrize("resource", RESOURCES)
@pytest.mark.parametrize("seed", range(8))
async def test_an_application_converges(resource: str, seed: int) -> None:
    app = await Application.start(resource, seed=seed, revisionHistoryLimit=seed % 2)
    world = app.world
    for _ in range(14):
        name = world.rng.choice([*DISTURBANCES, "color", "color", "outage", "recovery", "delays"])
        if name == "color":
            await app.set_color(world.rng.choice(["red", "green", "blue"]))
        elif name == "outage":
            await app.fail_database()
        elif name == "recovery":
            await app.restore_database()
        elif name == "delays":
            await app.run()
        await disturb(app, name)

    await app.fail_database()
    await app.run()  # A requested action must not apply to the final revision.
    await app.edit("web:final")
    await app.set_color("final")
    await app.finish()
    assert "web:final" not in {pod.spec.containers[0].image for pod in app.pods}
    assert app.state() == "failed: waits for pod/db, which has failed"

    await app.restore_database()
    await app.finish()
    replicas = getattr(app.workload.spec, "replicas", 4)
    assert (app.colors, app.images) == ({"final": replicas}, {"web:final": replicas})
    assert all(map(readiness.pod_ready, app.pods))
    assert (app.state(), app.shares, rollouts.action_of(app.workload)) == ("ready", {}, None)
    await app.finish()
    revision = world.cache.revision
    app.change_leader()
    await world.settle()
    assert world.cache.revision == revision, "a restart after convergence writes nothing"
