"""The relay process of one task. It ends with its standard input, and so with the leader."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from holdfast.api.features.backups.restic import framing
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.rpc.v1.repository_relay_pb2 import RelayOrder, RelayOutput, RepositoryRequest
from holdfast.control.features.backups.relay import server


def main() -> None:
    """Read the order, and serve the requests that follow it."""
    os.nice(10)
    with contextlib.suppress(OSError):  # If memory runs out, the control node must survive.
        Path("/proc/self/oom_score_adj").write_text("1000")
    messages = _read_messages()
    if (order := next(messages, None)) is None:
        return
    try:
        requests = map(RepositoryRequest.FromString, messages)
        server.serve(RelayOrder.FromString(order), requests, _send, lambda: datetime.now(UTC))
    except ResticError as error:
        with contextlib.suppress(ConnectionError):
            _send(
                RelayOutput(failure=RelayOutput.Failure(cause=error.cause, message=error.message))
            )


def _read_messages() -> Iterator[bytes]:
    while len(prefix := sys.stdin.buffer.read(framing.PREFIX_BYTES)) == framing.PREFIX_BYTES:
        length = framing.length_of(prefix)
        if len(data := sys.stdin.buffer.read(length)) == length:
            yield data


def _send(output: RelayOutput) -> None:
    sys.stdout.buffer.write(framing.encode(output))
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
