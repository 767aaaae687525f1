"""Adds the search of container logs to a control node."""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import (
    ControlManager,
    RpcGuards,
)
from holdfast.control.features.log_search.handler import ClusterLogNodes, LogSearchHandler
from holdfast.control.rpc.interceptors import Authenticate, streaming_handler

NAME = "holdfast.api.rpc.v1.LogSearch"


def register(manager: ControlManager) -> None:
    """Add the LogSearch service."""

    def services(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        cache = manager.cache
        nodes = ClusterLogNodes(cache, manager.sessions, manager.streams)
        searches = LogSearchHandler(cache, nodes, rpc.require, rpc.flow_control, manager.clock)
        yield LogSearchService(searches, rpc.authenticate).handler()

    manager.hooks.services.append(services)


class LogSearchService:
    """Implements holdfast.api.rpc.v1.LogSearch."""

    def __init__(self, searches: LogSearchHandler, authenticate: Authenticate) -> None:
        self._searches = searches
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        search = streaming_handler(
            "LogSearch/Search", self._authenticate, wire.LogSearchRequest, self._searches.search
        )
        return ServiceHandler(NAME, {"Search": search})
