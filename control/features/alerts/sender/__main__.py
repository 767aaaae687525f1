"""Carries out one `SendOrder`, as `protocol` describes."""

from __future__ import annotations

import contextlib
import json
import resource
import signal
import socket
import sys
from dataclasses import asdict, replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from holdfast.control.features.alerts.sender import destinations, failures, protocol, restrictions
from holdfast.control.features.alerts.sender.protocol import AddressPolicy, SendOrder, SendResult

MEMORY_BYTES_MAX = 256 << 20
"""It ends the sender if a server's response never ends."""


def main() -> None:
    """Prepare, wait for the leader's word, and send. The alarms also end an orphaned sender."""
    signal.alarm(protocol.START_TIMEOUT_S)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    with contextlib.suppress(OSError):  # It inherits the control process's protection.
        Path("/proc/self/oom_score_adj").write_text("0")
    order = SendOrder.decode(sys.stdin.readline())
    if order.policy is not None:
        sys.addaudithook(partial(_guard, order.policy))
    try:
        destination = destinations.prepare(order)
        _answer(SendResult(service=destination.service))
        if sys.stdin.readline():
            signal.alarm(protocol.SEND_TIMEOUT_S)
            _answer(replace(destination.send(), service=destination.service))
    except Exception as error:
        _answer(SendResult(failures.describe(error)))


def _answer(result: SendResult) -> None:
    sys.stdout.write(json.dumps(asdict(result)) + "\n")
    sys.stdout.flush()


def _guard(policy: AddressPolicy, event: str, arguments: tuple[Any, ...]) -> None:
    """Check each address at the moment of connecting, so that no DNS answer can get around it."""
    if event != "socket.connect":
        return
    connection, address = arguments
    is_ip = connection.family in (socket.AF_INET, socket.AF_INET6)
    if not is_ip or not restrictions.may_connect(address[0], policy):
        raise failures.AddressDeniedError
    # The machine may have public addresses that the cluster does not know.
    ip = ip_address(address[0])
    own = replace(policy, denied=[str(getattr(ip, "ipv4_mapped", None) or ip)])
    is_probe = connection.type == socket.SOCK_DGRAM
    if not (is_probe or restrictions.may_connect(address[0], own)) and _is_own(
        connection.family, address
    ):
        raise failures.AddressDeniedError


def _is_own(family: int, address: tuple[Any, ...]) -> bool:
    """Return whether an address is this machine's. It sends nothing."""
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address[0], 0))
            probe.connect(address)  # With ip_nonlocal_bind, only this fails for another's address.
        except OSError:
            return False
    return True


if __name__ == "__main__":
    main()
