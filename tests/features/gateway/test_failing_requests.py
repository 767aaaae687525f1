"""Test that every form of `why` and the dashboard agree with the gateways' reports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.features.gateway.describe import describe_ingress
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import network_policy
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint, BackendReference, RouteOwner
from holdfast.api.rpc.v1.overview_pb2 import TreeRequest
from holdfast.api.rpc.v1.traffic_pb2 import TrafficReport
from holdfast.control.features.gateway.health import ingresses
from holdfast.control.features.gateway.setup import extend_planner
from holdfast.control.features.gateway.traffic.finished import finished_requests
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.overview.survey import ProblemSurveyor
from holdfast.control.planning.planner import Planner
from holdfast.control.registry import Intent
from holdfast.control.scheduler.placement import PlacementView
from holdfast.gateway.dataplane import RequestTarget
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from tests.features.gateway.controllers.gateway_api.cluster import listener
from tests.features.gateway.explained import URL, ExplainedWorld, populate
from tests.features.gateway.traffic import TrafficLeader, series
from tests.features.networkpolicy.denials import DENIED, add_isolated_database, make_unready
from tests.support.diagnosis import only_default
from tests.support.ingress_world import backend, ingress, path
from tests.support.objects import mark_stopped, named
from tests.support.overview import DEPLOYMENTS, VIEWER, OverviewLab, allow_viewer
from tests.support.plans import dependencies
from tests.support.world import ADMIN, START


class MeasuredWorld(ExplainedWorld):
    """The Ingress "shop" leads to deployment/web. Questions take no time."""

    async def idle(self) -> None:
        await self.settle()

    def report(self, good: int, bad: int, **fields: Any) -> None:
        """Let a second pass, in which these requests finish."""
        assert self.traffic is not None
        self.now += 1
        controller = f"ReplicaSet/{self.all('replicasets.apps')[0].metadata.name}"
        defaults = {"by_status_class": {2: good, 5: bad}, "failed": bad, "controller": controller}
        report = TrafficReport(period_ms=1000, series=[series(good + bad, **defaults | fields)])
        self.traffic.table.add("n1", report, self.now)

    def overview(self) -> OverviewLab:
        return OverviewLab(self, self.now - START, self.traffic)

    async def alerts(self) -> str:
        """Return the problems from which the leader makes alerts."""
        await self.settle()
        planner = Planner(self.cache, dependencies(self))
        extend_planner(planner, None, self.traffic)
        planner.lead(PlacementView().table)
        return str((await ProblemSurveyor(self.cache, planner, lambda: self.now).survey()).problems)

    async def annotate(self, resource: str, annotations: dict[str, str]) -> tuple[str, ...]:
        """Annotate the route "shop", and return the warnings."""
        entry = self.cache.get(resource, "default", "shop")
        message = entry.copy_message()
        message.metadata.annotations.update(annotations)
        (result,) = await self.registry.commit([Intent.update_of(entry, message)], ADMIN)
        return result.warnings

    async def answers(self) -> list[str]:
        return [
            await self.why(DEPLOYMENTS, "web"),
            await self.why("services", "web"),
            await self.why(INGRESSES, "shop"),
            (await self.ask(permits=only_default)).partition("\n")[2],
            str(await self.overview().causes()),
            str(await self.overview().causes(VIEWER)),
        ]

    async def assert_all_say(self, text: str, times: int = 1) -> None:
        for answer in await self.answers():
            assert answer.count(text) == times, answer


@pytest.fixture
async def shop() -> AsyncIterator[MeasuredWorld]:
    world = MeasuredWorld()
    await world.install()
    await populate(world)
    await allow_viewer(world)
    await world.add(ingress("shop", path(), path("/next", to=backend("next"))))
    await world.wait(1)
    leader = TrafficLeader(world)
    world.traffic = leader.monitor
    await asyncio.sleep(0)
    yield world
    for task in leader.tasks:
        task.cancel()
    await asyncio.gather(*leader.tasks, return_exceptions=True)


async def test_server_errors_are_reported_until_requests_succeed(shop: MeasuredWorld) -> None:
    healthy = await shop.answers()
    shop.report(0, 20)
    await shop.assert_all_say("20 of 20 requests through ingress/shop failed in the last 7 s")
    await shop.assert_all_say("server errors (5xx)")
    assert (await shop.ask()).startswith("fails: 20 of 20")
    assert (await shop.ask(f"{URL}next")).startswith("served by service/next:80\n")
    assert "Deployment/web" in await shop.overview().causes()
    request = TreeRequest(resource=DEPLOYMENTS, namespace="default", name="web")
    items = (await shop.overview().first("tree", request)).items
    degraded = [item.object.kind for item in items if item.object.health == "Degraded"]
    assert degraded == ["Ingress", "Service", "Deployment", "ReplicaSet"]
    for _ in range(6):
        shop.report(20, 0)
    assert (await shop.ask()).startswith("partly fails: 20 of 140")
    shop.report(20, 0)
    assert (await shop.answers())[:4] == healthy[:4]
    await shop.assert_all_say("failed", 0)


@pytest.mark.parametrize(
    ("good", "bad", "idle_s", "is_failing"),
    [
        (0, 1, 0, True),
        (9, 1, 0, False),
        (98, 2, 0, True),
        (998, 2, 0, False),
        (0, 1, 25, True),
        (1, 5, 25, False),
        (0, 1, 35, False),
    ],
)
async def test_rare_and_old_failures_are_ignored(
    shop: MeasuredWorld, good: int, bad: int, idle_s: int, is_failing: bool
) -> None:
    shop.report(good, bad)
    shop.now += idle_s
    await shop.assert_all_say("through ingress/shop failed", is_failing)


@pytest.mark.parametrize(
    ("field", "cause"),
    [("unreached", "not be reached"), ("refused", "refused"), ("abandoned", "did not answer")],
)
async def test_the_symptom_is_named(shop: MeasuredWorld, field: str, cause: str) -> None:
    shop.report(5, 3, **{field: 2})
    await shop.assert_all_say(cause)


async def test_a_backend_tls_policy_is_a_possible_cause(shop: MeasuredWorld) -> None:
    await shop.tls_policy("tls")
    await shop.route("shop")
    shop.report(0, 3, refused=3)
    assert "verification" not in await shop.why("services", "web"), "Ingresses do not use it"
    shop.report(
        0, 3, refused=3, route={"kind": "HTTPRoute", "namespace": "default", "name": "shop"}
    )
    assert "verification of backendtlspolicy/tls" in await shop.why("services", "web")


async def test_a_hang_is_reported_before_its_timeout_and_not_after_recovery(
    shop: MeasuredWorld,
) -> None:
    for second in range(10):
        shop.report(0, 0, stalled=0 if second else 4, hanging=4)
        assert "4 of 4 requests" in await shop.why(DEPLOYMENTS, "web")
    await shop.assert_all_say("did not answer")
    shop.report(9, 4, by_duration_ms={20: 9, 60_000: 4})
    await shop.assert_all_say("failed", 0)


async def test_timeouts_count_although_the_service_once_answered_as_slowly(
    shop: MeasuredWorld,
) -> None:
    shop.report(9, 4, by_duration_ms={20: 9, 10_000: 4}, stalled=4, hanging=0)
    await shop.assert_all_say("did not answer")


async def test_errors_count_that_end_before_they_are_seen_to_hang(shop: MeasuredWorld) -> None:
    shop.report(9, 4, by_duration_ms={20: 9, 5_100: 4})
    await shop.assert_all_say("4 of 13 requests")


async def test_a_policy_that_blocks_the_gateway_is_the_cause(shop: MeasuredWorld) -> None:
    await shop.create(network_policy.RESOURCE, named("deny"))
    shop.report(0, 3)
    await shop.assert_all_say("7 s: NetworkPolicy denies the gateway access")


async def test_requests_that_find_no_pod_concern_the_workload(shop: MeasuredWorld) -> None:
    await shop.change(DEPLOYMENTS, "web", lambda web: setattr(web.spec, "replicas", 0))
    shop.report(0, 3, controller="", unreached=3)
    await shop.assert_all_say("service/web had no ready endpoint")


async def test_a_stopped_service_is_the_cause(shop: MeasuredWorld) -> None:
    def stop(web: Any) -> None:
        web.spec.replicas = 0
        mark_stopped(web)
        web.metadata.labels[COMPOSE_PROJECT] = "shop"

    await shop.change(DEPLOYMENTS, "web", stop)
    shop.report(0, 3, controller="", unreached=3)
    await shop.assert_all_say(": deployment/web is stopped")
    assert "holdfast app start web -a shop -n default" in await shop.why(INGRESSES, "shop")


async def test_a_route_has_only_its_own_failures_and_takes_them_along(shop: MeasuredWorld) -> None:
    await shop.gateway(listener())
    await shop.route("api", hostnames=["api.example"])
    await shop.settle()
    shop.report(0, 3, route={"kind": "HTTPRoute", "namespace": "default", "name": "api"})
    assert "through httproute/api failed" in await shop.why(gateway.HTTP_ROUTES, "api")
    assert "no problems found" in await shop.why(INGRESSES, "shop")
    await shop.remove(gateway.HTTP_ROUTES, "api")
    await shop.assert_all_say("failed", 0)


async def test_a_route_of_another_team_is_not_named(shop: MeasuredWorld) -> None:
    await shop.route("other/plan")
    shop.report(0, 3, route={"kind": "HTTPRoute", "namespace": "other", "name": "plan"})
    assert "through the gateway failed" in (await shop.overview().causes(VIEWER))["Deployment/web"]


async def test_every_kind_of_failure_gets_from_the_log_to_alerts_and_rollouts(
    shop: MeasuredWorld,
) -> None:
    route = RouteOwner(kind="Ingress", namespace="default", name="shop")
    service = BackendReference(namespace="default", service="web")
    pod = BackendEndpoint(controller=f"ReplicaSet/{shop.all('replicasets.apps')[0].metadata.name}")
    targets = {
        b"pod": RequestTarget(route, service, pod),
        b"-": RequestTarget(route, service, None),
    }
    aggregator = RequestAggregator(targets.__getitem__, AccessLog(targets.__getitem__))
    for line, cause, blamed in (
        (b"pod 502:SH 3 -", "server errors", 3),
        (b"pod 504:sH 2000 -", "server errors", 3),
        (b"- 503:SC 0 -", "no ready endpoint", 0),
        (b"pod 200:SD 20000 -", "cut their responses off", 3),
        (b"pod 200:SD 3 -", "cut their responses off", 3),
    ):
        shop.now += 8
        aggregator.add([line, b"pod 200:-- 3 -"] * 3, 0)
        report = aggregator.take_report((), {})
        report.period_ms = 1000
        shop.traffic.table.add("n1", report, shop.now)
        for answer in (await shop.alerts(), await shop.why(DEPLOYMENTS, "web")):
            assert "3 of 6 requests" in answer and cause in answer, line
        finished = finished_requests(report, shop.now)
        assert sum(item.failed - item.unreached for item in finished) == blamed


async def test_maintenance_is_shown_and_is_no_failure(shop: MeasuredWorld) -> None:
    route = RouteOwner(kind="Ingress", namespace="default", name="shop")
    target_of = {b"-": RequestTarget(route, None, None)}.__getitem__
    aggregator = RequestAggregator(target_of, AccessLog(target_of))
    aggregator.add([b"- 503:LR:maintenance 0 -"] * 3, 0)
    await shop.annotate(INGRESSES, {gateway.MAINTENANCE_ANNOTATION: "true"})
    shop.traffic.table.add("n1", aggregator.take_report((), {}), shop.now)
    assert await shop.alerts() == "[]"
    entry = shop.cache.get(INGRESSES, "default", "shop")
    for answer in (
        await shop.ask(),
        await shop.why(INGRESSES, "shop"),
        exposure.directions(entry.message),
    ):
        assert "holdfast annotate ingress/shop -n default holdfast.dev/maintenance-" in answer
        assert "all visitors get 503" in answer and "failed" not in answer
    assert "in maintenance" in str(await shop.overview().causes())
    assert "get 503" in str(describe_ingress(entry.message, RelatedObjects(), shop.now))
    assert ingresses.diagnose(DiagnosisContext(shop.cache, shop.now), entry, ()).obstacle() is None
    await shop.annotate(INGRESSES, {gateway.MAINTENANCE_ANNOTATION: "false"})
    assert await shop.alerts() == "[]", "its last responses are still in the reports"


async def test_an_http_route_takes_the_annotations(shop: MeasuredWorld) -> None:
    await shop.gateway(listener())
    await shop.route("shop", hostnames=["api.example"])
    await shop.settle()
    annotations = {
        gateway.MAINTENANCE_ANNOTATION: "true",
        gateway.MAINTENANCE_ALLOW_ANNOTATION: "192.0.2.7",
        gateway.COMPRESSION_ANNOTATION: "gzip",
    }
    (warning,) = await shop.annotate(gateway.HTTP_ROUTES, annotations)
    answer = await shop.why(gateway.HTTP_ROUTES, "shop")
    assert warning in answer and "annotate httproute/shop" in answer
    assert (await shop.ask("http://api.example/")).startswith(
        "in maintenance: visitors outside 192.0.2.7/32 get 503; without that: served by service/web"
    )


async def test_a_policy_that_denies_the_database_is_named(shop: MeasuredWorld) -> None:
    def add_variable(workload: Any) -> None:
        workload.spec.template.spec.containers[0].env.add(name="DB_HOST", value="db")

    await shop.change(DEPLOYMENTS, "web", add_variable)
    await add_isolated_database(shop)
    await shop.wait(20)
    await shop.assert_all_say(DENIED, 0)
    current = next(item for item in shop.all("replicasets.apps") if item.spec.replicas)
    shop.report(0, 20, controller=f"ReplicaSet/{current.metadata.name}")
    await shop.assert_all_say(DENIED)
    await make_unready(shop)
    planner = Planner(shop.cache, dependencies(shop))
    planner.lead(PlacementView().table)
    assert DENIED in str(await planner.why(INGRESSES, "default", "shop", bool))
