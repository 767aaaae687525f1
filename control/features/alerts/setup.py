"""Adds alerts to a control node. Nothing else is loaded or runs until they are used."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import not_found
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS
from holdfast.api.rpc.v1.alerts_pb2 import TestReceiverReply, TestReceiverRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize
from holdfast.control.audit import recording
from holdfast.control.informer import wait_until
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.system.process.imports import preload

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm, RpcGuards
    from holdfast.control.features.alerts.alerting import Alerting


class _OnDemand:
    def __init__(self, manager: ControlManager) -> None:
        self.loaded: Alerting | None = None
        self._manager = manager

    async def lead(self, term: LeaderTerm) -> None:
        cache, resources = self._manager.cache, (*RECEIVERS, *ALERTS)
        while True:
            await wait_until(cache, lambda: any(map(cache.count, resources)), *RECEIVERS)
            await (await self._load()).lead(term.number)

    async def stop(self) -> None:
        if self.loaded:
            await self.loaded.courier.stop()

    def services(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        method = leader_only(rpc.require, self._test)
        handler = unary("Alerts/TestReceiver", rpc.authenticate, TestReceiverRequest, method)
        yield ServiceHandler("holdfast.api.rpc.v1.Alerts", {"TestReceiver": handler})

    async def _test(self, request: TestReceiverRequest, caller: Identity) -> TestReceiverReply:
        cache, audience = self._manager.cache, request.namespace
        recording.record_read("test", RECEIVERS.of(audience), audience, request.name)
        authorize(caller, "create", RECEIVERS.of(audience), namespace=audience, view=cache)
        if audience and cache.get("namespaces", "", audience) is None:
            raise not_found("namespaces", audience)
        return await (await self._load()).test(request)

    async def _load(self) -> Alerting:
        await preload(f"{__package__}.alerting")
        from holdfast.control.features.alerts.alerting import Alerting

        self.loaded = self.loaded or Alerting(self._manager)
        return self.loaded


def register(manager: ControlManager) -> None:
    """Have the leader send alerts and test receivers."""
    hooks, alerting = manager.hooks, _OnDemand(manager)
    hooks.leader_components["alerts"] = alerting.lead
    hooks.before_handover.append(alerting.stop)
    hooks.services.append(alerting.services)
    hooks.metrics.append(lambda: alerting.loaded.metrics() if alerting.loaded else ())
