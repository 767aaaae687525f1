"""The LogSearch service, which searches container logs on all nodes."""

from __future__ import annotations

import grpc

from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.control.features.log_search.handler import LogSearchHandler
from holdfast.control.rpc.interceptors import Authenticate, streaming_handler

NAME = "holdfast.api.rpc.v1.LogSearch"


class LogSearchService:
    """Implements holdfast.api.rpc.v1.LogSearch."""

    def __init__(self, searches: LogSearchHandler, authenticate: Authenticate) -> None:
        self._searches = searches
        self._authenticate = authenticate

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the handler to register with the gRPC server."""
        search = streaming_handler(
            "LogSearch/Search", self._authenticate, wire.LogSearchRequest, self._searches.search
        )
        return grpc.method_handlers_generic_handler(NAME, {"Search": search})
