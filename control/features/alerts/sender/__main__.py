"""Carries out one `SendOrder`, as `protocol` describes."""

from __future__ import annotations

import contextlib
import json
import resource
import signal
import sys
from dataclasses import asdict, replace
from pathlib import Path

from holdfast.control.features.alerts.sender import destinations, failures, protocol
from holdfast.control.features.alerts.sender.connections import SenderConnections
from holdfast.control.features.alerts.sender.protocol import SendOrder, SendResult

MEMORY_BYTES_MAX = 256 << 20
"""It ends the sender if a server's response never ends."""


def main() -> None:
    """Prepare, wait for the leader's word, and send. The alarms also end an orphaned sender."""
    signal.alarm(protocol.START_TIMEOUT_S)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    with contextlib.suppress(OSError):  # It inherits the control process's protection.
        Path("/proc/self/oom_score_adj").write_text("0")
    order = SendOrder.decode(sys.stdin.readline())
    connections = SenderConnections(order.policy)
    connections.install()
    try:
        destination = destinations.prepare(order)
        _answer(SendResult(service=destination.service))
        if sys.stdin.readline():
            signal.alarm(protocol.SEND_TIMEOUT_S)
            attempts = connections.attempts
            result = destination.send()
            if result.is_accepted and connections.attempts == attempts:
                result = SendResult(failures.NO_REQUEST)
            _answer(replace(result, service=destination.service))
    except Exception as error:
        _answer(SendResult(failures.describe(error)))


def _answer(result: SendResult) -> None:
    sys.stdout.write(json.dumps(asdict(result)) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
