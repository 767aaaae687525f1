"""How a gRPC call ends: its status codes, its errors and the end-of-stream marker.

Callers and handlers import these names. The module imports nothing else of the transport, so that
a command can catch `RpcError` without loading it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, Literal

Metadata = tuple[tuple[str, str | bytes], ...]
"""The custom headers or trailers of a call. The value of a key that ends in "-bin" is bytes."""


class StatusCode(Enum):
    """The status codes of gRPC, with their numbers on the wire."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class RpcError(Exception):
    """A call has ended with a status other than OK."""

    def __init__(
        self, code: StatusCode, details: str, trailing: Metadata = (), initial: Metadata = ()
    ) -> None:
        super().__init__(details)
        self._code, self._details = code, details
        self._trailing, self._initial = trailing, initial

    def code(self) -> StatusCode:
        """Return the status code."""
        return self._code

    def details(self) -> str:
        """Return the status message."""
        return self._details

    def initial_metadata(self) -> Metadata:
        """Return the headers of the response."""
        return self._initial

    def trailing_metadata(self) -> Metadata:
        """Return the trailers of the response."""
        return self._trailing


class AbortError(Exception):
    """Leaves a handler that has ended its call with an error. The handler must let it pass."""


class EndOfStream(Enum):
    """The type of `EOF`. It is an enumeration so that mypy understands `is EOF`."""

    EOF = "EOF"

    def __bool__(self) -> Literal[False]:
        return False


EOF: Final = EndOfStream.EOF
"""What a read returns after the last message. Unlike a message, it is false."""
