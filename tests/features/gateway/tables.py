"""The leader's routing table, on an in-memory cluster."""

from __future__ import annotations

from functools import partial
from typing import Any

from holdfast.api.rpc.v1.gateways_pb2 import ServiceBackend
from holdfast.control.features.gateway import backends
from holdfast.control.features.gateway.table import RoutingTable
from tests.support.world import World

WEB = "backend/default/web/80/0"


class TableUnderTest:
    """A table that follows an in-memory cluster."""

    def __init__(self, world: World) -> None:
        self.events: list[Any] = []
        ranges = [*world.registry.ranges.pod_ranges, *world.registry.ranges.service_ranges]
        self.resolver = backends.BackendResolver(world.cache, ranges, self.events.append)
        self.table = RoutingTable(self.resolver)
        for resource in backends.RESOURCES:
            world.cache.subscribe(resource, partial(self.resolver.observe, resource))

    def backend(self) -> ServiceBackend:
        for key in filter(None, self.resolver.take_stale()):
            self.table.refresh(key)
        return self.table.items[WEB].backend

    def addresses(self) -> list[str]:
        return [item.address for item in self.backend().endpoints]
