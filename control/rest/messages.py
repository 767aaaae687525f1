"""A request and its answer, as `Gateway.handle` takes and gives them, whatever carries them.

Nobody changes one: `dataclasses.replace` makes another. They are not frozen because that makes each
four times as dear. Pure module.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.proof import Proof

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"


@dataclass(slots=True)
class Request:
    """path: decoded. query: every value of each name. headers: looked up in any case."""

    method: str
    path: str
    query: Mapping[str, Sequence[str]]
    headers: Mapping[str, str]
    proof: Proof
    body: bytes = b""

    def with_body(self, body: bytes) -> Request:
        """The same, once its body is read."""
        return Request(self.method, self.path, self.query, self.headers, self.proof, body)

    def one(self, name: str, default: str = "") -> str:
        """The value of a parameter of the query that is given once."""
        values = self.query.get(name)
        return values[0] if values else default

    def flag(self, name: str) -> bool:
        """Whether a parameter is true; "?watch" alone means yes. Raises ApiError BadRequest."""
        if name not in self.query:
            return False
        text = self.one(name).lower()
        if text in ("", "1", "t", "true"):
            return True
        if text in ("0", "f", "false"):
            return False
        raise ApiError(Reason.BAD_REQUEST, f'{name} must be true or false, not "{text[:40]}"')

    def number(self, name: str, *, signed: bool = False) -> int | None:
        """A parameter that is a whole number, below 0 only if it is signed; None = not given.
        Raises ApiError BadRequest."""
        if name not in self.query or not (text := self.one(name)):
            return None
        digits = text.removeprefix("-") if signed else text
        if not (digits.isascii() and digits.isdigit() and len(digits) < 19):
            which = "a whole number" if signed else "a whole number of 0 or more"
            raise ApiError(Reason.BAD_REQUEST, f'{name} must be {which}, not "{text[:40]}"')
        return int(text)


class Socket(Protocol):
    """An open WebSocket, or a connection that speaks SPDY now, whose bytes come as they come.
    protocol: the one that was agreed on, "" = none."""

    @property
    def protocol(self) -> str: ...

    async def receive(self) -> bytes | None:
        """The next message, None = the client has gone."""

    async def send(self, data: bytes) -> None:
        """Send a message; waits until the client takes it."""


@dataclass(slots=True)
class Response:
    """body: whole, whole in pieces that are too many to join at once, or in parts as they come.
    warnings: each becomes a Warning header. close: called when the body is sent or nobody wants it
    any more, also one that nobody began to read. lasts_s: parts that come end after so long."""

    body: bytes | list[bytes] | AsyncGenerator[bytes, None]
    content_type: str = JSON
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    warnings: Sequence[str] = ()
    close: Callable[[], None] | None = None
    lasts_s: float | None = None


@dataclass(frozen=True, slots=True)
class Upgrade:
    """The answer to who asks for a WebSocket. protocols: those that `serve` speaks, the best first,
    whichever the client names first. spdy: what is spoken with who asks for SPDY instead; the
    socket's protocol is "SPDY/3.1+" and that. agreed: the headers with which another server has
    switched protocols; they are the answer, and the socket has the bytes as they come. close:
    called when that is over, or never began. is_text: the messages that are sent are text."""

    protocols: Sequence[str]
    serve: Callable[[Socket], Awaitable[None]]
    spdy: str = ""
    is_text: bool = False
    agreed: Mapping[str, str] | None = None
    close: Callable[[], None] | None = None
