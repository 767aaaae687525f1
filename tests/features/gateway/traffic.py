"""A real `TrafficMonitor` in an in-memory cluster, whose gateways are played by the test."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from typing import Any

from holdfast.api.errors import not_leader
from holdfast.api.identity import for_gateway
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogQuery, TrafficMessage
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.gateway.distributor import RoutingDistributor
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.control.sessions.request_metrics import FinishedRequests
from tests.features.gateway.objects import add_gateway_node
from tests.support.async_waiting import until
from tests.support.world import World


def series(count: int, service: str = "web", **fields: Any) -> dict[str, Any]:
    """Return a report of requests that went through the Ingress "shop" and took 20 ms."""
    return {
        "route": {"kind": "Ingress", "namespace": "default", "name": "shop"},
        "service_namespace": "default",
        "service": service,
        "by_status_class": {2: count},
        "by_duration_ms": {20: count},
        "duration_sum_ms": 20 * count,
        **fields,
    }


class PlayedGateway:
    """The leader's end of a stream. The gateway's log has one line at each of `log_times_us`."""

    def __init__(self) -> None:
        self.log_times_us: list[int] = []
        self.is_open = False
        self._messages: asyncio.Queue[TrafficMessage | None] = asyncio.Queue()

    async def read(self) -> TrafficMessage | None:
        self.is_open = True
        message = await self._messages.get()
        self._messages.task_done()
        return message

    async def write(self, query: AccessLogQuery) -> None:
        lines = [{"time_us": time_us} for time_us in self.log_times_us if time_us > query.after_us]
        page = {"id": query.id, "lines": lines, "until_us": max(self.log_times_us, default=0)}
        self._messages.put_nowait(TrafficMessage(page=page))

    async def report(self, *items: dict[str, Any], **fields: Any) -> None:
        """Return once the leader has the report."""
        report = {"period_ms": 1000, "series": items, **fields}
        self._messages.put_nowait(TrafficMessage(report=report))
        await self._messages.join()

    def close(self) -> None:
        self._messages.put_nowait(None)


class TrafficLeader:
    """A leader's term. `held` lists the namespaces that the monitor has announced."""

    def __init__(self, world: World) -> None:
        def clock() -> float:
            return world.now

        self.world = world
        self.held: list[str] = []
        self.finished: list[FinishedRequests] = []
        budget = EventBudget(lambda: world.cache.revision, clock)
        recorder = EventRecorder(budget, world.registry, clock, IdGenerator(random.Random(1)))
        routing = RoutingDistributor(
            world.cache, world.registry, clock, lambda *_: None, lambda: not_leader("no term")
        )
        self.monitor = TrafficMonitor(world.cache, routing, clock, lambda: not_leader("no term"))
        jobs = (
            routing.lead(0, recorder),
            self.monitor.lead(self.held.append, self.finished.append),
        )
        self.tasks = [asyncio.create_task(job) for job in jobs]
        assert routing.term is not None
        self.term = routing.term

    async def connect(self, node: str = "n1") -> PlayedGateway:
        gateway = PlayedGateway()
        self.tasks.append(asyncio.create_task(self.monitor.serve(for_gateway(node), gateway)))
        await until(lambda: gateway.is_open, most_s=50)
        return gateway


@contextlib.asynccontextmanager
async def traffic_leader() -> AsyncIterator[TrafficLeader]:
    """Run a leader whose cluster has the gateway node "n1"."""
    world = await World().boot()
    await add_gateway_node(world, "n1", "192.0.2.1")
    leader = TrafficLeader(world)
    try:
        await asyncio.sleep(0)
        yield leader
    finally:
        for task in leader.tasks:
            task.cancel()
        await asyncio.gather(*leader.tasks, return_exceptions=True)
