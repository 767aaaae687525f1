"""The gRPC interceptor that ends streaming calls whose access is revoked."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import grpc

from holdfast.api import grpc_status
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access.long_running import AccessMonitor


def with_access_monitor(
    handlers: list[grpc.GenericRpcHandler], monitor: AccessMonitor
) -> list[grpc.GenericRpcHandler]:
    """Wrap the services so that `monitor` checks each of their streaming calls."""
    return [_Monitored(handler, monitor) for handler in handlers]


class _Monitored(grpc.GenericRpcHandler):
    def __init__(self, inner: grpc.GenericRpcHandler, monitor: AccessMonitor) -> None:
        self._inner = inner
        self._monitor = monitor

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        handler: Any = self._inner.service(details)
        if handler is None or not handler.response_streaming:
            return handler
        if handler.request_streaming:
            return handler._replace(stream_stream=partial(self._start, handler.stream_stream))
        return handler._replace(unary_stream=partial(self._start, handler.unary_stream))

    def _start(
        self, method: Callable[[object, ServerCall], object], request: object, call: ServerCall
    ) -> object:
        """Return the method's own coroutine or generator, so that no reply passes through here."""
        assert call.task is not None, "the transport calls a method in the call's task"
        monitored = self._monitor.open(lambda error: call.end(*grpc_status.from_error(error)))
        call.task.add_done_callback(lambda _: self._monitor.close(monitored))
        return method(request, call)
