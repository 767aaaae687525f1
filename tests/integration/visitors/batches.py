"""Runs cases that share a change, at the same time behind nginx and behind two gateways.

Every request goes as far as its case's moment. Then the change is made, and all of them continue.
Nothing changes in nginx, since a visitor should not notice a change of the gateway at all.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from tests.integration.gateway.haproxy.harness import backend, frontend, get, to
from tests.integration.visitors.cases import Case
from tests.integration.visitors.clients import Visitor
from tests.integration.visitors.comparison import Comparison
from tests.integration.visitors.pods import ScriptedPod
from tests.integration.visitors.proxies import (
    IngressGateway,
    like_ingress_nginx,
    nginx,
    passthrough_host,
    site_route,
)
from tests.integration.visitors.visits import WARM_UP_PATH, Visit
from tests.support.async_waiting import until
from tests.support.ports import free_port

_THREADS = (1, 4)
_CASES_MAX = 100
_HANDSHAKES_MAX = 25
_SHORT_TIMEOUTS_S = (3, 9, 27)
_LONG_TIMEOUT_S = 300
_TICK_S = 0.05
_PATIENCE_TICKS = 160
"""How long to wait for what should happen at once. Ticks get longer on a busy machine."""


async def compare(cases: Sequence[Case]) -> list[Comparison]:
    """Run cases with the same change. Only those that need it get a short timeout."""
    results = []
    for times_out in (False, True):
        alike = [case for case in cases if case.times_out == times_out]
        for start in range(0, len(alike), _CASES_MAX):
            timeouts_s = _SHORT_TIMEOUTS_S if times_out else [_LONG_TIMEOUT_S]
            results += await _compare_in_time(alike[start : start + _CASES_MAX], *timeouts_s)
    return results


async def _compare_in_time(cases: list[Case], timeout_s: int, *longer_s: int) -> list[Comparison]:
    """Run a batch. Repeat its failures only if the machine was too slow for the timeout."""
    batch = _Batch(cases, timeout_s)
    results = await batch.run()
    doubtful = {result.case for result in results if result.problems()}
    doubtful -= {result.case for result in results if result.breaks_promise}
    if doubtful and batch.was_late and longer_s:
        results = [result for result in results if result.case not in doubtful]
        results += await _compare_in_time(sorted(doubtful), *longer_s)
    return results


class _Batch:
    def __init__(self, cases: list[Case], timeout_s: int) -> None:
        self._cases, self._change, self._timeout_s = cases, cases[0].change, timeout_s
        self._changed = asyncio.Event()
        self._stack = contextlib.AsyncExitStack()
        self._visits: list[Visit] = []
        self._visitors: list[Visitor] = []
        self._gateways: dict[IngressGateway, list[ScriptedPod]] = {}
        self.was_late = False
        """Whether the timeout may have expired before the change, or before a pod stalled."""

    async def run(self) -> list[Comparison]:
        async with self._stack as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            ports = free_port(), free_port()
            references = await self._add_visits(ports, is_reference=True)
            directives = like_ingress_nginx(ports, references, self._timeout_s)
            await stack.enter_async_context(nginx(directory, directives))
            for threads in _THREADS:
                await self._add_gateway(IngressGateway(directory / str(threads), threads))
            # A few at a time, and the unused connections last, so that no proxy times one out.
            for step in (Visitor.warm_up, Visitor.preconnect):
                for start in range(0, len(self._visitors), _HANDSHAKES_MAX):
                    await asyncio.gather(*map(step, self._visitors[start:][:_HANDSHAKES_MAX]))
            await self._visit()
            return [
                Comparison(
                    pod.visit, reference.visit, gateway.threads, gateway.log[pod.visit.path]
                ).snapshot()
                for gateway, pods in self._gateways.items()
                for pod, reference in zip(pods, references, strict=True)
            ]

    async def _add_visits(self, ports: Sequence[int], *, is_reference: bool) -> list[ScriptedPod]:
        pods = []
        for number, case in enumerate(self._cases):
            self._visits.append(visit := Visit(case, f"c{number}", is_reference, self._changed))
            self._visitors.append(visitor := Visitor(visit, *ports))
            pods.append(pod := ScriptedPod(visit))
            await self._stack.enter_async_context(pod.listening())
            self._stack.callback(visitor.close)
        return pods

    async def _add_gateway(self, gateway: IngressGateway) -> None:
        pods = self._gateways[gateway] = await self._add_visits(gateway.ports, is_reference=False)
        items = passthrough_host() if self._change == "passthrough-removed" else []
        for pod in pods:
            items += self._route(pod.visit, pod.visit.name), backend(pod.visit.name, pod.ports[0])
            if self._change == "route-changed":  # Adding so many later would cause a reload.
                items.append(backend(f"new-{pod.visit.name}", pod.ports[1]))
        await self._stack.enter_async_context(gateway.serving(*items))

    def _route(self, visit: Visit, service: str) -> RoutingItem:
        rules = [{"backends": [to(service)], "timeout_ms": 1000 * self._timeout_s}]
        if visit.case.times_out:
            rules.append({"matches": [{"path": {"value": WARM_UP_PATH}}]})
        return site_route(visit.name, *rules, tls=visit.case.protocol != "http1")

    async def _visit(self) -> None:
        visits, began_at = self._visits, time.monotonic()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(visitor.run()) for visitor in self._visitors]
            await self._wait(lambda: sum(not visit.paused.is_set() for visit in visits))
            await asyncio.gather(*map(self._make_change, self._gateways))
            self._changed.set()
            self.was_late |= time.monotonic() - began_at > self._timeout_s
            retries_s = 4 * self._timeout_s if self._cases[0].times_out else 0
            await self._wait(lambda: sum(not task.done() for task in tasks), retries_s)
            for task in tasks:
                task.cancel()
        await self._wait(lambda: self._unlogged() + sum(v.stalled_connections for v in visits))
        for gateway in self._gateways:  # A surplus line of the worker would precede this one.
            await get(gateway.ports[0], "unknown.test", "/last")
        await until(
            lambda: all(each.log["/last"] for each in self._gateways), "the log has arrived"
        )

    def _unlogged(self) -> int:
        gateways = self._gateways.items()
        return sum(not gateway.log[pod.visit.path] for gateway, pods in gateways for pod in pods)

    async def _wait(self, outstanding: Callable[[], int], extra_s: float = 0) -> None:
        """Wait until a number is 0 or has stopped changing. The comparison reports what is left."""
        previous = idle_ticks = 0
        while (count := outstanding()) and idle_ticks < _PATIENCE_TICKS + extra_s / _TICK_S:
            previous, idle_ticks = count, idle_ticks + 1 if count == previous else 0
            slept_at = time.monotonic()
            await asyncio.sleep(_TICK_S)
            self.was_late |= time.monotonic() - slept_at > self._timeout_s / 3

    async def _make_change(self, gateway: IngressGateway) -> None:
        pods = self._gateways[gateway]
        match self._change:
            case "reload":
                await gateway.put(*frontend("another", free_port()))
            case "endpoint-removed":
                await gateway.put(*(backend(pod.visit.name, pod.ports[1]) for pod in pods))
            case "route-changed":
                await gateway.put(
                    *(self._route(pod.visit, f"new-{pod.visit.name}") for pod in pods),
                    removed=[backend(pod.visit.name).key for pod in pods],
                )
            case "agent-replaced":
                await gateway.replace_agent()
            case "passthrough-added":
                await gateway.put(*passthrough_host())
            case "passthrough-removed":
                await gateway.put(removed=[item.key for item in passthrough_host()])
