"""Adds the usage history to a control node."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from holdfast.api.rpc.v1 import usage_history_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.cluster.manager import (
    ControlManager,
    RpcGuards,
)
from holdfast.control.features.usage.ledger import UsageLedger
from holdfast.control.features.usage.node_queries import ask_by_ticket
from holdfast.control.features.usage.queries import POD_METRICS, UsageHistoryHandler
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController

NAME = "holdfast.api.rpc.v1.UsageHistory"


def create_ledger(manager: ControlManager) -> UsageLedger | None:
    """Return an empty ledger, or None if the usage history is switched off."""
    return UsageLedger(manager.clock) if manager.config.usage_history else None


def register(manager: ControlManager) -> None:
    """Keep the ledger on every control node, and serve the history."""
    if ledger := manager.shared(create_ledger):
        manager.hooks.components.append(ledger.component(manager.cache, manager.config.data_dir))
    manager.hooks.services.append(partial(services, manager, ledger))


def services(
    manager: ControlManager, ledger: UsageLedger | None, rpc: RpcGuards
) -> Iterator[ServiceHandler]:
    """Yield the handler of the UsageHistory service."""
    ask_node = partial(ask_by_ticket, manager.streams)
    history = UsageHistoryHandler(manager.cache, ledger, ask_node, manager.clock, rpc.require)
    yield handler(history, rpc.authenticate, rpc.flow_control)


def handler(
    history: UsageHistoryHandler, authenticate: Authenticate, flow_control: FlowController
) -> ServiceHandler:
    """Return the handler to register with the gRPC server."""
    query = flow_controlled(flow_control, history.query, attributes=_attributes)
    advise = flow_controlled(flow_control, history.advise, attributes=_attributes)
    methods = {
        "Query": unary("UsageHistory/Query", authenticate, wire.UsageHistoryRequest, query),
        "Advise": unary("UsageHistory/Advise", authenticate, wire.UsageAdviceRequest, advise),
    }
    return ServiceHandler(NAME, methods)


def _attributes(request: wire.UsageHistoryRequest | wire.UsageAdviceRequest) -> AccessAttributes:
    if request.resource == "nodes":
        return AccessAttributes("list", "nodes.metrics.k8s.io", "")
    return AccessAttributes("list", POD_METRICS, request.namespace)
