"""Calls CSI drivers on nodes, on behalf of the CSI controllers.

Nodes serve no requests. Each call is therefore sent over the node's session with a one-time
ticket, and answered on a stream that the node opens to the leader with that ticket.
"""

from __future__ import annotations

from typing import Any, Protocol

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions.streams import StreamBroker
from holdfast.system.process import concurrency

CALL_S = 120.0
"""The timeout of a call, longer than drivers usually need. A retry sends the same request."""
REPLY_BYTES_MAX = 1 << 20

_TRANSIENT_CODES = frozenset({1, 4, 8, 10, 14})
"""The gRPC codes Cancelled, DeadlineExceeded, ResourceExhausted, Aborted and Unavailable."""


class CsiDriverError(Exception):
    """A CSI call failed with the gRPC status `code`.

    `final` is true unless the code is transient. It means that the operation is no longer in
    progress and has left nothing behind, whereas after a transient error it may still complete.
    """

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.final = code not in _TRANSIENT_CODES


class CsiCaller(Protocol):
    """The interface through which controllers call CSI drivers."""

    async def call(self, node: str, driver: str, method: str, request: Any) -> Any:
        """Call a driver on a node and return its response. Raises CsiDriverError."""


class SessionCsiCaller:
    """Calls CSI drivers through the nodes' sessions."""

    def __init__(self, streams: StreamBroker) -> None:
        self._streams = streams

    async def call(self, node: str, driver: str, method: str, request: Any) -> Any:
        """Call `method` (such as "CreateVolume") and return its response. Raises CsiDriverError."""
        call = wire.DriverRequest(driver=driver, method=method, message=request.SerializeToString())
        try:
            async with concurrency.timeout(CALL_S):
                reply = await self._call_driver(node, call)
        except TimeoutError:
            message = f'the driver "{driver}" on node "{node}" did not answer in {CALL_S:g} s'
            raise CsiDriverError(4, message) from None  # DeadlineExceeded
        except ApiError as error:
            raise CsiDriverError(14, error.message) from None  # Unavailable
        if reply.code:
            raise CsiDriverError(reply.code, reply.detail)
        return getattr(csi, f"{method}Response").FromString(reply.message)

    async def _call_driver(self, node: str, call: wire.DriverRequest) -> wire.DriverReply:
        """Send a CSI request to a node, and read the reply from the stream that the node opens."""
        stream = await self._streams.open(node, wire.Ticket(driver=call))
        data = bytearray()
        try:
            while (frame := await stream.read()) is not None:
                data += frame.data
                if len(data) > REPLY_BYTES_MAX:
                    stream.cut()
                    message = (
                        f'the driver "{call.driver}" on node "{node}" answered with more than '
                        f"{REPLY_BYTES_MAX} bytes"
                    )
                    raise CsiDriverError(8, message)  # ResourceExhausted
        finally:
            stream.finish()
        return wire.DriverReply.FromString(bytes(data))
