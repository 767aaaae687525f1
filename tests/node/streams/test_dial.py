"""Tests for the errors that the node agent reports on a stream."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.streams.dial import TicketDialer


class BrokenDialer(TicketDialer):
    """A dialer whose log and exec requests fail in the operating system."""

    async def _logs(self, *_: object) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    _exec = _logs


@pytest.mark.parametrize(
    ("ticket", "message"),
    [
        (wire.Ticket(logs=wire.LogsRequest()), "cannot read the log"),
        (wire.Ticket(exec=wire.ExecRequest()), "the node cannot serve the request"),
    ],
)
async def test_an_os_error_names_what_failed(ticket: wire.Ticket, message: str) -> None:
    unused: Any = None
    with pytest.raises(ApiError, match=f"{message}: Too many open files"):
        await BrokenDialer(unused, unused, {})._perform(ticket, unused)
