"""An in-memory cluster with the gateway's controllers, for asking `why` and `plan` about routes."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import load_balancer_pool
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.cli.output.diagnosis import format_connection, format_diagnosis
from holdfast.control.controllers import create_controllers
from holdfast.control.features.gateway.backends import BackendResolver
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.orders import OrderFailedError
from holdfast.control.features.gateway.certificates.status import certificate_statuses
from holdfast.control.features.gateway.controllers.endpoints import (
    GatewayEndpointsController,
    GatewayState,
)
from holdfast.control.features.gateway.health.urls import explain_url
from holdfast.control.features.gateway.setup import extend_planner
from holdfast.control.features.gateway.table import RoutingTable
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.planning.diagnosis.context import DiagnosisContext, Permits, permit_all
from holdfast.control.planning.planner import Planner
from holdfast.control.scheduler.placement import PlacementView
from tests.features.gateway.controllers.gateway_api.cluster import (
    GatewayWorld,
    listener,
    terminating,
)
from tests.features.gateway.objects import add_gateway_node, annotate
from tests.support.plans import dependencies, workload

URL = "http://shop.example/"
TLS = [{"hosts": ["shop.example"], "secretName": "tls"}]
STATES = {"n1": GatewayState(connected=True, listening_ports=frozenset(range(30000, 32768)))}


class ExplainedWorld(GatewayWorld):
    traffic: TrafficMonitor | None = None
    states = STATES

    async def idle(self) -> None:
        """Run the controllers, including their delayed status writes."""
        await self.settle()
        await self.wait(1)

    async def add(self, *trees: dict[str, Any], resource: str = INGRESSES) -> None:
        for tree in trees:
            await self.create(resource, tree)
        await self.idle()

    async def ask(self, url: str = URL, permits: Permits = permit_all, **fields: Any) -> str:
        """Return the output of `holdfast why URL`, without the URL."""
        await self.idle()
        table = RoutingTable(BackendResolver(self.cache, [], lambda _: None))
        table.put("all", self.routing_items.values())
        context = DiagnosisContext(self.cache, self.now, permits)
        series = self.traffic.table if self.traffic else None
        reply = await explain_url(
            context, table.items, self.states, wire.UrlRequest(url=url, **fields), series
        )
        return "\n".join(format_connection("", reply)).removeprefix(": ")

    async def why(self, resource: str, name: str) -> str:
        await self.idle()
        planner = Planner(self.cache, dependencies(self))
        extend_planner(planner, None, self.traffic)
        planner.lead(PlacementView().table)
        return "\n".join(format_diagnosis(name, await planner.why(resource, "default", name, bool)))


async def populate(world: ExplainedWorld) -> ExplainedWorld:
    await add_gateway_node(world, "n1", "192.0.2.1")
    await annotate(world, load_balancer_pool.ANNOTATION, "192.0.2.240-192.0.2.250")
    web = workload("web", "0", 1)
    web["spec"]["template"]["spec"]["containers"][0]["ports"] = [{"containerPort": 8080}]
    await world.create("deployments.apps", web)
    for name in ("web", "next"):
        await world.remove("services", name)
        spec = {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]}
        await world.put("services", name, spec)
    world.start(*create_controllers(), GatewayEndpointsController(STATES))
    await world.settle()
    return world


@pytest.fixture
async def shop() -> ExplainedWorld:
    """A cluster without the CRDs of Gateway API."""
    world = ExplainedWorld()
    await world.boot()
    await world.create("namespaces", {"metadata": {"name": "other"}})
    return await populate(world)


@pytest.fixture
async def routed() -> ExplainedWorld:
    """A cluster with the Gateway "main", whose HTTPS listener lacks its Secret."""
    world = ExplainedWorld()
    await world.install()
    await world.gateway(listener(), terminating("tls"))
    return await populate(world)


ISSUER = {gateway.ISSUER_ANNOTATION: "letsencrypt"}
REFUSAL = "DNS problem: NXDOMAIN looking up A for shop.example"


async def fail_order(world: ExplainedWorld, resource: str, name: str, cause: str = REFUSAL) -> None:
    """Record that the issuer has refused the object's order. No issuer is contacted."""
    entry = world.cache.get(resource, "default", name)
    assert entry is not None
    [status] = certificate_statuses(world.cache, entry, world.now)
    assert status.order is not None
    failed = orders.OrderHistory().with_failure(status.order, OrderFailedError(cause), world.now)
    metadata = {"namespace": "kube-system", "name": f"{orders.NAME_PREFIX}default"}
    data = {orders.DATA_KEY: failed.to_json()}
    await world.create("configmaps", {"metadata": metadata, "data": data})
