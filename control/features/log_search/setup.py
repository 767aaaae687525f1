"""Adds the search of container logs to a control node."""

from __future__ import annotations

from collections.abc import Iterator

import grpc

from holdfast.control.cluster.manager import (
    ControlManager,
    RpcGuards,
)
from holdfast.control.features.log_search.handler import ClusterLogNodes, LogSearchHandler
from holdfast.control.features.log_search.service import LogSearchService


def register(manager: ControlManager) -> None:
    """Add the LogSearch service."""

    def services(rpc: RpcGuards) -> Iterator[grpc.GenericRpcHandler]:
        cache = manager.cache
        nodes = ClusterLogNodes(cache, manager.sessions, manager.streams)
        searches = LogSearchHandler(cache, nodes, rpc.require, rpc.flow_control, manager.clock)
        yield LogSearchService(searches, rpc.authenticate).handler()

    manager.hooks.services.append(services)
