"""Adds the usage history to a control node."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import grpc

from holdfast.control.cluster.manager import (
    ControlManager,
    RpcGuards,
)
from holdfast.control.features.usage import service
from holdfast.control.features.usage.ledger import UsageLedger
from holdfast.control.features.usage.node_queries import ask_by_ticket
from holdfast.control.features.usage.queries import UsageHistoryHandler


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
) -> Iterator[grpc.GenericRpcHandler]:
    """Yield the handler of the UsageHistory service."""
    ask_node = partial(ask_by_ticket, manager.streams)
    history = UsageHistoryHandler(manager.cache, ledger, ask_node, manager.clock, rpc.require)
    yield service.handler(history, rpc.authenticate, rpc.flow_control)
