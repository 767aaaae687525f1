"""Adapters for the tests that put grpcio at the other end of Holdfast's transport."""

from __future__ import annotations

from typing import Any

import grpc

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.status import RpcError, StatusCode


def generic_handler(service: ServiceHandler) -> grpc.GenericRpcHandler:
    """Return a service for a grpcio server. Its functions get grpcio's context."""
    methods = {name: _method_handler(handler) for name, handler in service.methods.items()}
    return grpc.method_handlers_generic_handler(service.name, methods)


def _method_handler(handler: MethodHandler) -> Any:
    receives = "stream" if handler.request_streaming else "unary"
    sends = "stream" if handler.response_streaming else "unary"
    create = getattr(grpc, f"{receives}_{sends}_rpc_method_handler")
    return create(handler.function, handler.decode, handler.encode)


def api_error(error: grpc.aio.AioRpcError) -> ApiError:
    """Return the error that a grpcio client has received from a control node."""
    trailing = tuple(error.trailing_metadata() or ())
    ours = RpcError(StatusCode[error.code().name], error.details() or "", trailing)
    return grpc_status.from_rpc_error(ours)
