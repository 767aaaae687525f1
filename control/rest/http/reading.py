"""The bytes of one connection to requests. llhttp says what is HTTP/1.1. Pure module."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser
from multidict import CIMultiDict

from holdfast.api.errors import ApiError, Reason

HEADER_BYTES_MAX = 64 << 10
"""Of the target and all headers of a request; also of what stands between two parts of a body."""
HEADERS_MAX = 128
_TOO_LONG = f"its headers are more than {HEADERS_MAX}, or longer than {HEADER_BYTES_MAX} bytes"


@dataclass(slots=True)
class Incoming:
    """A request whose head has come. target: path and query as they were sent. keeps: another may
    follow it. is_old: of HTTP/1.0. body: what came and is not taken. is_whole: no more comes."""

    method: str
    target: str
    headers: CIMultiDict[str]
    keeps: bool
    is_old: bool
    body: list[bytes]
    is_whole: bool = False


class Reader:
    """waiting: the requests, for the caller to take. fault: why nothing behind them can be read.
    rest: what came behind a request for another protocol, None = there was none.

    The methods `on_…` are the parser's to call.
    """

    def __init__(self) -> None:
        self.waiting: deque[Incoming] = deque()
        self.fault = ""
        self.rest: bytes | None = None
        self._parser = HttpRequestParser(self)
        self._target, self._headers, self._head_bytes = b"", CIMultiDict[str](), 0
        self._open: Incoming | None = None  # whose body is coming
        self._fruitless = 0  # bytes of the reads since one that ended a head or had some of a body

    def receive(self, data: bytes) -> None:
        """Take what came."""
        if self.rest is not None:
            self.rest += data
        elif not self.fault:
            self._fruitless += len(data)
            try:
                self._parser.feed_data(data)
            except HttpParserUpgrade as upgrade:
                self.rest = data[upgrade.args[0] :]
            except HttpParserError as error:
                self.fault = self.fault or str(error)
            if self._fruitless > HEADER_BYTES_MAX:  # the parser keeps a header until it is whole
                self.fault = self.fault or _TOO_LONG

    def refusal(self) -> ApiError:
        """What the client is told of the fault."""
        return ApiError(Reason.BAD_REQUEST, f"the request cannot be read as HTTP/1.1: {self.fault}")

    def close(self) -> None:
        """Nothing comes any more. Without this, reader and parser would hold each other."""
        del self._parser

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._open is None:  # else it is a trailer, which must not count for the next request
            self._head_bytes += len(name) + len(value)
            self._headers.add(name.decode(), value.rstrip().decode(errors="replace"))
            if len(self._headers) > HEADERS_MAX:
                raise self._stop(_TOO_LONG)

    def on_headers_complete(self) -> None:
        parser, headers = self._parser, self._headers
        if self._head_bytes + len(self._target) > HEADER_BYTES_MAX:
            raise self._stop(_TOO_LONG)
        upgrades, is_old = parser.should_upgrade(), parser.get_http_version() != "1.1"
        if upgrades and (
            headers.get("Content-Length", "0") != "0" or "Transfer-Encoding" in headers
        ):
            raise self._stop("it asks for another protocol and has a body")  # which is passed over
        keeps = parser.should_keep_alive() and not (upgrades or is_old)
        target = self._target.decode(errors="replace")
        self._open = Incoming(parser.get_method().decode(), target, headers, keeps, is_old, [])
        self.waiting.append(self._open)
        self._target, self._headers, self._head_bytes, self._fruitless = b"", CIMultiDict(), 0, 0

    def on_body(self, part: bytes) -> None:
        assert self._open is not None
        self._open.body.append(part)
        self._fruitless = 0

    def on_message_complete(self) -> None:
        assert self._open is not None
        self._open.is_whole, self._open = True, None

    def _stop(self, fault: str) -> ValueError:
        """What ends the parser."""
        self.fault = fault
        return ValueError(fault)
