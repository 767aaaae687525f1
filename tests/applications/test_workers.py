"""Workers get new code once the servers have it, which may migrate the database when they start."""

from functools import partial

import pytest

from holdfast.api.objects import listening_ports, readiness
from tests.applications.observed import ObservedShop
from tests.support import releases

services = partial(releases.services, role="code")


async def running(described) -> ObservedShop:
    """Return a shop whose worker was seen to listen on no port."""
    shop = await ObservedShop.create()
    await shop.deploy(described)

    def report(ports: str, pod) -> None:
        set_condition = partial(readiness.set_condition, pod.status.conditions)
        set_condition(listening_ports.LISTENING, str(bool(ports)), shop.world.now, "", ports)

    for name, ports in ("web", "80"), ("worker", ""):
        (pod,) = shop.pods(name)
        await shop.world.change("pods", pod.metadata.name, partial(report, ports), "status")
    assert (await shop.finish()).phase == "Succeeded"
    return shop


async def test_workers_and_tasks_stay_as_they_are_until_the_server_is_ready():
    shop = await running(services())
    (worker,) = shop.pods("worker")
    await shop.deploy(services("broken", worker="app:2", color="blue"))
    await shop.world.wait(30)
    assert shop.running == ["app:1 red"] * 3
    assert (await shop.finish()).phase == "Failed"
    assert [pod.metadata.uid for pod in shop.pods("worker")] == [worker.metadata.uid]
    await shop.deploy(services("app:2", color="blue"))
    assert ((await shop.finish()).phase, shop.running) == ("Succeeded", ["app:2 blue"] * 3)


async def test_a_worker_that_fails_takes_the_server_back():
    shop = await running(services())
    await shop.deploy(services("app:2", worker="broken"))
    assert ((await shop.finish()).phase, shop.running) == ("Failed", ["app:1 red"] * 3)


async def test_a_repair_does_not_wait_for_a_server_that_hangs():
    shop = await running(services())
    await shop.deploy(services("broken", worker="app:2"))
    await shop.deploy(services("app:3"))
    await shop.world.wait(10)
    assert (shop.phases[1], shop.running) == ("Superseded", ["app:3 red"] * 3)


@pytest.mark.parametrize("is_needed", [False, True])
async def test_a_worker_does_not_wait_for_a_server_that_needs_it_or_keeps_its_code(is_needed):
    shop = await running(services())
    described = services("broken" if is_needed else "app:1", worker="app:2")
    described["web"]["depends_on"] += ["worker"] * is_needed
    await shop.deploy(described)
    await shop.world.wait(10)
    assert "app:2 red" in shop.running
