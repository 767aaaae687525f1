"""The calls of a client that operations on an application need, answered by a `World`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

from holdfast.api import codec, kinds, selectors
from holdfast.api.errors import ApiError, not_found
from holdfast.api.identity import Identity
from holdfast.api.objects import readiness
from holdfast.api.patches.merge import merge_patch
from holdfast.api.rpc.v1.cluster_pb2 import ClusterStatusReply
from holdfast.applications.controller.machine_report import MachineReporter
from holdfast.applications.controller.report_service import ReportService
from holdfast.applications.operations import client
from holdfast.control.cluster.manager import RpcGuards
from holdfast.control.planning.planner import Planner
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.rpc.planning import PlanningService
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import create_view
from holdfast.control.store import formats
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader, always_leader
from tests.support.plans import dependencies
from tests.support.releases import NAME, Shop
from tests.support.world import ADMIN, World


def report_service(
    world: World, require: RequireLeader = always_leader, voters: Sequence[str] = ()
) -> ReportService:
    """Return the service of a control node whose cache is that of a world."""
    planner, view = Planner(world.cache, dependencies(world)), create_view(world.cache)
    for node in world.all("nodes", ""):
        view.table.set_node(node)
    for entry in world.cache.list("pods"):
        if (pod := entry.message).spec.nodeName and readiness.pod_active(pod):
            shape = view.shapes.of(pod, entry.owner)
            view.table.assume(entry.key[1:], pod.spec.nodeName, shape, traits_of(pod))
    planner.lead(view.table)
    guards = RpcGuards(None, require, FlowController())
    why = PlanningService(planner, world.cache, *guards).why
    members = [
        MemberStatus(RaftMember(number, name, ""), MemberRole.VOTER, number == 1, 1.0)
        for number, name in enumerate(voters, 1)
    ]
    machines = MachineReporter(world.cache, planner, lambda: members)
    return ReportService(
        world.cache, guards, why, lambda: asyncio.sleep(0), lambda: world.now, machines
    )


class WorldClient:
    """It has no watches, so an operation must not wait. The controllers run only when settled."""

    def __init__(self, world: World, caller: Identity = ADMIN) -> None:
        """Create a client whose requests for reports are authorized as `caller`."""
        self._world, self._caller = world, caller

    async def unary(self, path: str, request: Any, _read: Any, **_options: Any) -> Any:
        assert path.endswith("Applications/Report")
        return await report_service(self._world).report(request, self._caller)

    async def list(
        self, resource: str, namespace: str = "", *, labels: str = "", **_options: Any
    ) -> Any:
        selector, listed = selectors.parse_labels(labels), self._world.all(resource, namespace)
        found = [each for each in listed if selector.matches(each.metadata.labels)]
        return SimpleNamespace(objects=found, revision=0)

    async def get(self, resource: str, name: str, _namespace: str = "") -> Any:
        if (message := self._world.get(resource, name)) is None:
            raise not_found(resource, name)
        return message

    async def patch(
        self,
        resource: str,
        name: str,
        namespace: str,
        how: str,
        body: bytes,
        *,
        dry_run: bool = False,
    ) -> Any:
        assert how == "merge"
        kind = kinds.by_resource(resource)
        tree = codec.to_json(await self.get(resource, name), kind)
        message = codec.decode_object(merge_patch(tree, json.loads(body)))[1]
        intent = Intent(IntentVerb.UPDATE, resource, namespace, name, message)
        (result,) = await self._world.registry.commit([intent], ADMIN, dry_run=dry_run)
        if isinstance(result, ApiError):
            raise result
        return await self.get(resource, name)

    async def status(self) -> ClusterStatusReply:
        return ClusterStatusReply(format=formats.in_view(self._world.cache))

    async def delete(self, resource: str, name: str, _namespace: str, **options: Any) -> None:
        await self._world.delete(resource, name, **options)


async def application_of(shop: Shop, caller: Identity = ADMIN) -> client.ApplicationClient:
    """Return the client of a shop, as a command would find it."""
    connection: Any = WorldClient(shop.world, caller)
    return await client.find(connection, "default", NAME)
