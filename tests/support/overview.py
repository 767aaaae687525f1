"""The service behind the dashboard's overview, on an in-memory cluster."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from holdfast.api.errors import not_leader
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.gateway.setup import extend_planner
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.planning.planner import Planner
from holdfast.control.rpc.overview import OverviewService
from holdfast.control.scheduler.placement import PlacementView
from holdfast.control.verbs.flowcontrol.controller import FlowController
from tests.support.diagnosis import (
    BACKING_OFF,
    READY,
    UP,
    named_manifest,
    set_status,
    terminated_state,
)
from tests.support.objects import deployment, pod
from tests.support.placement import cluster, node_manifest
from tests.support.plans import dependencies
from tests.support.world import START, World

ADMIN = Identity("admin", ("system:masters",))
VIEWER = Identity("viewer", ())
DEPLOYMENTS = "deployments.apps"
BINDINGS = "rolebindings.rbac.authorization.k8s.io"
HEALTHY = {**READY, "containerStatuses": [{"name": "main", **UP}]}
CRASHING = {
    "phase": "Running",
    "containerStatuses": [{"name": "main", **BACKING_OFF, "lastState": terminated_state(3)}],
}
JOB_SPEC = {"template": {"spec": pod("p", restartPolicy="Never")["spec"]}}
REPLIES: dict[str, Any] = {
    "problems": wire.ProblemsReply,
    "applications": wire.ApplicationsReply,
    "tree": wire.TreeReply,
    "nodes": wire.NodeSummariesReply,
}


class OverviewLab:
    """The service over a `World`. Its clock is `age_s` after the objects were created."""

    def __init__(
        self, world: World, age_s: float = 20, traffic: TrafficMonitor | None = None
    ) -> None:
        self.age_s = age_s
        self.is_leader = True
        self.flow_control = FlowController()
        planner, view = Planner(world.cache, dependencies(world)), PlacementView()
        extend_planner(planner, None, traffic)
        for entry in world.cache.list("nodes"):
            view.table.set_node(entry.message)
        planner.lead(view.table)
        self.service = OverviewService(
            planner, world.cache, {}, self._require, self.flow_control, lambda: START + self.age_s
        )

    async def _require(self) -> None:
        if not self.is_leader:
            raise not_leader("another control node leads")

    @contextlib.asynccontextmanager
    async def stream(
        self, method: str, request: Any = None, identity: Identity = ADMIN
    ) -> AsyncIterator[AsyncIterator[Any]]:
        async def reauthenticate() -> Identity:
            return identity

        source = getattr(self.service, method)(
            request or wire.OverviewRequest(), identity, reauthenticate
        )
        replies = (REPLIES[method].FromString(data) async for data in source)
        async with contextlib.aclosing(source), contextlib.aclosing(replies):
            yield replies

    async def first(self, method: str, request: Any = None, identity: Identity = ADMIN) -> Any:
        async with self.stream(method, request, identity) as replies:
            return await anext(replies)

    async def causes(self, identity: Identity = ADMIN) -> dict[str, str]:
        reply = await self.first("problems", identity=identity)
        return {f"{p.object.kind}/{p.object.name}": p.cause for p in reply.problems}


async def with_web(status: dict[str, Any], replicas: int = 3) -> World:
    """Return a cluster with the Deployment "web", whose pods are on n1 and have this status."""
    world = await cluster(node_manifest("n1"))
    manifest = deployment(replicas)
    manifest["spec"]["template"]["spec"]["nodeName"] = "n1"
    world.start(DeploymentController(), ReplicaSetController())
    await world.create(DEPLOYMENTS, manifest)
    await world.settle(agents=False)
    await set_pods(world, status)
    return world


async def set_pods(world: World, status: dict[str, Any]) -> None:
    for entry in world.cache.list("pods", "default"):
        await set_status(world, "pods", entry.key.name, status)
    await world.settle(agents=False)


async def allow_viewer(world: World) -> None:
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]
    await world.create("roles.rbac.authorization.k8s.io", named_manifest("viewer", rules=rules))
    subjects, role = [{"kind": "User", "name": "viewer"}], {"kind": "Role", "name": "viewer"}
    await world.create(BINDINGS, named_manifest("viewer", roleRef=role, subjects=subjects))


async def add_service(world: World, name: str, app: str) -> None:
    spec = {"selector": {"app": app}, "ports": [{"port": 80}]}
    await world.create("services", named_manifest(name, spec=spec))
