"""Connections to a service wait while it is being replaced, and at no other time (I6)."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects import connection_holds, readiness, rollouts, terminations
from holdfast.control.controllers.endpointslice.controller import (
    RESOURCE,
    SERVICE_NAME,
    EndpointSliceController,
)
from holdfast.control.controllers.reconcile import Controller
from tests.features.gateway.objects import route
from tests.features.gateway.tables import TableUnderTest
from tests.support.releases import Shop


class NetworkedShop(Shop):
    def controllers(self) -> list[Controller]:
        return [*super().controllers(), EndpointSliceController()]

    def state(self, service: str = "db") -> str:
        slices = [s for s in self.world.all(RESOURCE) if s.metadata.labels[SERVICE_NAME] == service]
        conditions = [endpoint.conditions for each in slices for endpoint in each.endpoints]
        if any(each.serving and not each.terminating for each in conditions):
            return "served"
        return "held" if connection_holds.since_ms(slices) else "refused"

    def assert_not_refused(self) -> None:
        assert self.state() != "refused"

    def assert_not_held(self) -> None:
        assert self.state() != "held"

    @property
    def pod(self) -> str:
        (pod,) = filter(readiness.pod_active, self.world.all("pods"))
        return str(pod.metadata.name)

    async def report_unready(self, reason: str = "", exit_reason: str = "") -> None:
        def report(pod: Pod) -> None:
            readiness.set_condition(pod.status.conditions, "Ready", "False", self.world.now, reason)
            del pod.status.containerStatuses[:]
            if exit_reason:
                ended = pod.status.containerStatuses.add(name="db").lastState.terminated
                ended.exitCode, ended.reason = 1, exit_reason

        await self.world.change("pods", self.pod, report, "status")
        await self.world.settle(agents=False)

    async def evict(self) -> None:
        await self.world.delete("pods", self.pod)
        await self.world.settle(agents=False)

    async def scale(self, replicas: int) -> None:
        await self.world.change(
            "deployments.apps", "db", lambda each: setattr(each.spec, "replicas", replicas)
        )


def database(image: str, **more: object) -> dict[str, object]:
    return {"db": {"image": image, "restart": "always", "volumes": ["data:/data:nocopy"], **more}}


async def running(seed: int = 1, **more: object) -> NetworkedShop:
    shop = await NetworkedShop.create(seed)
    await shop.deploy(database("db:1", **more), settles=False)
    await shop.world.settle(check=shop.assert_not_held)
    await shop.finish()
    assert shop.state() == "served"
    return shop


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("unwatched", [False, True])
async def test_a_release_refuses_nothing_and_leaves_no_mark(seed: int, unwatched: bool) -> None:
    shop = await running(seed)
    await shop.deploy(database("db:2"), settles=False, unwatched=unwatched)
    await shop.world.settle(check=shop.assert_not_refused)
    assert shop.state() == "served"
    assert not connection_holds.since_ms(shop.world.all(RESOURCE))


@pytest.mark.parametrize("seed", range(3))
async def test_a_hold_lasts_through_a_rollback(seed: int) -> None:
    shop = await running(seed)
    await shop.deploy(database("broken"))
    assert shop.state() == "held"
    await shop.world.change(
        "deployments.apps",
        "db",
        lambda d: d.metadata.annotations.update({rollouts.ACTION: "abort"}),
    )
    await shop.world.settle(check=shop.assert_not_refused)
    assert (shop.phases[-1], shop.state()) == ("Failed", "served")


async def test_a_hold_ends_at_its_limit_under_any_leader_and_does_not_return() -> None:
    shop = await running()
    await shop.deploy(database("broken"))
    await shop.world.wait(connection_holds.LIMIT_S - 1)
    shop.change_leader()
    await shop.world.settle()
    assert shop.state() == "held"
    await shop.world.wait(1)
    assert shop.state() == "refused"
    await shop.evict()
    assert shop.state() == "refused"


async def test_an_eviction_refuses_nothing() -> None:
    shop = await running()
    await shop.evict()
    assert shop.state() == "held"
    await shop.world.settle(check=shop.assert_not_refused)
    assert shop.state() == "served"


async def test_a_restart_in_place_is_held_until_the_new_container_crashes() -> None:
    shop = await running()
    await shop.report_unready(terminations.RESTARTED_BY_OPERATION, "Error")  # An earlier crash.
    assert shop.state() == "held"
    await shop.report_unready(exit_reason=terminations.RESTARTED_BY_OPERATION)
    assert shop.state() == "held"
    await shop.report_unready(exit_reason="Error")
    assert shop.state() == "refused"


@pytest.mark.parametrize("exit_reason", ["", "Error"])
async def test_a_service_that_fails_is_refused_at_once(exit_reason: str) -> None:
    shop = await running()
    await shop.report_unready(exit_reason=exit_reason)
    assert shop.state() == "refused"


async def test_a_stop_and_a_start_hold_nothing() -> None:
    shop = await running()
    for replicas, state in ((0, "refused"), (1, "served")):
        await shop.scale(replicas)
        await shop.world.settle(check=shop.assert_not_held)
        assert shop.state() == state


async def test_a_stop_ends_a_hold() -> None:
    shop = await running()
    await shop.evict()
    await shop.scale(0)
    await shop.world.settle(agents=False)
    assert shop.state() == "refused"


async def test_other_services_of_the_same_pods_hold_nothing() -> None:
    shop = await running()
    selector = dict(shop.world.get("services", "db").spec.selector)
    spec = {"selector": selector, "ports": [{"port": 5432}]}
    await shop.world.create(
        "services", {"metadata": {"name": "plain", "namespace": "default"}, "spec": spec}
    )
    await shop.world.settle()
    await shop.evict()
    assert (shop.state(), shop.state("plain")) == ("held", "refused")


async def test_the_gateway_holds_requests_during_an_eviction_too() -> None:
    shop = await running(**{"x-holdfast": {"hosts": ["shop.test"], "issuer": "none"}})
    table = TableUnderTest(shop.world)
    table.table.put("source", [route("a", "db-http")])

    def check() -> None:
        for key in filter(None, table.resolver.take_stale()):
            table.table.refresh(key)
        assert table.table.items["backend/default/db-http/80/0"].backend.holds_requests

    await shop.evict()
    check()
    await shop.world.settle(check=check)
