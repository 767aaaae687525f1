"""The request and response types of the REST handler, independent of the HTTP transport.

Treat them as immutable and copy them with `dataclasses.replace`. They would be frozen dataclasses
if that did not make construction four times slower.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.request_credentials import RequestCredentials

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"


@dataclass(slots=True)
class RestRequest:
    """A REST request."""

    method: str
    path: str
    """The percent-decoded path."""
    query: Mapping[str, Sequence[str]]
    """All values of each query parameter."""
    headers: Mapping[str, str]
    """The headers, with case-insensitive lookup."""
    credentials: RequestCredentials
    body: bytes = b""
    convert: Callable[[Any], Any] | None = None
    """Converts the JSON of an object or list to the older API version that the client uses."""
    stream: Callable[[], AsyncGenerator[bytes, None]] | None = None
    """Yields a body of any size. It is None if the whole body came with the headers."""

    def with_body(self, body: bytes) -> RestRequest:
        """Return a copy of the request with its body."""
        return RestRequest(self.method, self.path, self.query, self.headers, self.credentials, body)

    def require_method(self, *methods: str) -> None:
        """Raise ApiError MethodNotAllowed unless the request has one of the methods."""
        if self.method not in methods:
            message = f"{self.method} is not allowed on {self.path}"
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message)

    def parameter(self, name: str, default: str = "") -> str:
        """Return the first value of a query parameter."""
        values = self.query.get(name)
        return values[0] if values else default

    def flag(self, name: str) -> bool:
        """Return a boolean query parameter; a bare "?watch" is true. Raises ApiError BadRequest."""
        if name not in self.query:
            return False
        text = self.parameter(name).lower()
        if text in ("", "1", "t", "true"):
            return True
        if text in ("0", "f", "false"):
            return False
        raise ApiError(Reason.BAD_REQUEST, f'{name} must be true or false, not "{text[:40]}"')

    def number(self, name: str, *, signed: bool = False) -> int | None:
        """Return an integer query parameter, or None if it is absent. Raises ApiError BadRequest.

        Negative values are accepted only if `signed` is true.
        """
        if name not in self.query or not (text := self.parameter(name)):
            return None
        digits = text.removeprefix("-") if signed else text
        if not (digits.isascii() and digits.isdigit() and len(digits) < 19):
            expected = "a whole number" if signed else "a whole number of 0 or more"
            raise ApiError(Reason.BAD_REQUEST, f'{name} must be {expected}, not "{text[:40]}"')
        return int(text)


class UpgradedSocket(Protocol):
    """An open WebSocket, or the raw byte stream of a connection that was upgraded to SPDY.

    `protocol` is the negotiated subprotocol, or empty if there is none.
    """

    @property
    def protocol(self) -> str: ...

    async def receive(self) -> bytes | None:
        """Return the next message, or None once the client has disconnected."""

    async def send(self, data: bytes) -> None:
        """Send a message, waiting while the client is not reading."""


WritePart = Callable[[bytes], bool]
"""Writes a part of a streamed body, or returns False if the client is behind or has left."""


@dataclass(slots=True)
class RestResponse:
    """A REST response."""

    body: bytes | list[bytes] | AsyncGenerator[bytes, None]
    """The whole body, a list of chunks that are too many to join at once, or a stream."""
    content_type: str = JSON
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    warnings: Sequence[str] = ()
    """Each becomes a Warning header."""
    close: Callable[[], None] | None = None
    """Called when the body has been sent or abandoned, even if it was never read."""
    duration_s: float | None = None
    """The time after which a streamed body ends."""
    attach: Callable[[WritePart], None] | None = None
    """May be called before a streamed body is read, to let its producer write parts directly.

    The producer may do so only while `body` is being awaited, which keeps the parts in order. Clear
    this if you transform the body.
    """
    is_list: bool = False
    """Whether a streamed body is a list, which may be compressed and must be read in time."""
    length: int | None = None
    """The Content-Length of a streamed body, of which no more is sent."""


@dataclass(frozen=True, slots=True)
class UpgradeResponse:
    """The response to a request for a WebSocket or another protocol upgrade."""

    protocols: Sequence[str]
    """The subprotocols that `serve` supports, best first. The client's own order is ignored."""
    serve: Callable[[UpgradedSocket], Awaitable[None]]
    """Runs the protocol on the open socket, until the session ends."""
    spdy: str = ""
    """The subprotocol for clients that ask for SPDY.

    The socket's `protocol` is then "SPDY/3.1+" followed by this value.
    """
    is_text: bool = False
    """Whether messages are sent as text frames."""
    agreed: Mapping[str, str] | None = None
    """The headers of a backend's 101 response.

    If set, they are sent to the client without negotiation, and bytes are then relayed unchanged.
    """
    close: Callable[[], None] | None = None
    """Called when the upgraded connection ends, or if the upgrade fails."""
    error_code_base: int = 0
    """If set, a WebSocket that ends with an error is closed with this plus the error's status."""
