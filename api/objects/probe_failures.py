"""The sentences with which a node explains a failed probe or first request, and their meaning.

They travel in the message of an `Unhealthy` Event. This module both writes and recognizes them, so
that everything else decides by a `ProbeCause`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import StrEnum
from ipaddress import IPv4Address, IPv6Address

from holdfast.system.network.ip_families import host_port, parse_address
from holdfast.system.text import phrases

FIRST_REQUEST_LABEL = "First request"
"""The words with which an Event about a first request starts."""
SHOWN_MAX = 3
"""The most addresses or ports that one sentence names."""
_REFUSED = "connection refused"
_HOST_REJECTED = (
    "the application may not accept this host (as with Django's ALLOWED_HOSTS): allow the host, "
    "or name a health path instead"
)
REDIRECT_LOOP = (
    "it redirects to the same address, so visitors would be redirected forever: if it has a port "
    "for HTTPS, serve that one (`--port 443`, or `port` in `x-holdfast`), and otherwise make it "
    "trust the header X-Forwarded-Proto"
)
NO_HANDSHAKE = (
    "the TLS handshake failed: give it a certificate for this host, or if the port speaks plain "
    "HTTP, add `app_protocol: http` to its entry in `ports`"
)
_LISTENERS = re.compile(r"; (it listens (only )?on [^;]{1,250})\Z")

ListeningSocket = tuple[IPv4Address | IPv6Address, int]
"""The address and port of a listening TCP socket."""


class ProbeCause(StrEnum):
    """Why a container fails its probe or its first request."""

    OTHER_ADDRESS = "OtherAddress"
    OTHER_PORT = "OtherPort"
    HOST_REJECTED = "HostRejected"


def is_connection_refused(message: str) -> bool:
    """Return whether the failure of a network probe says that its connection was refused."""
    return _REFUSED in message.lower()


def describe_status(code: int) -> str:
    """Return why an HTTP status is no answer to a first request, or "" if it is one."""
    if code == 400:
        return f"status 400; {_HOST_REJECTED}"
    return f"status {code}" if 500 <= code < 600 else ""


def add_listeners(message: str, sockets: Iterable[ListeningSocket], ip: str, port: int) -> str:
    """Add to a refusal at a pod's `ip` and `port` where the pod listens instead, if anywhere."""
    own = parse_address(ip)

    def is_reachable(address: IPv4Address | IPv6Address) -> bool:
        is_dual = address.version == 6  # A socket on :: accepts IPv4 too.
        return address == own or (address.is_unspecified and (is_dual or ":" not in ip))

    ordered = sorted(set(sockets), key=lambda item: (item[1], item[0].version, item[0]))
    on_port = [item for item in ordered if item[1] == port]
    reachable = [*dict.fromkeys(number for address, number in ordered if is_reachable(address))]
    if not ordered or port in reachable:  # It may have opened the port since the probe.
        return message
    if reachable and not on_port:
        ports = phrases.join_first([*map(str, reachable)], SHOWN_MAX)
        return f"{message}; it listens on port{'s' * (len(reachable) > 1)} {ports}, not on {port}"
    addresses = [host_port(str(address), number) for address, number in on_port or ordered]
    other_port = "" if on_port else f", not on port {port}"
    return f"{message}; it listens only on {phrases.join_first(addresses, SHOWN_MAX)}{other_port}"


def listeners_in(message: str) -> str:
    """Return the sentence that `add_listeners` added to a message, or ""."""
    match = _LISTENERS.search(message)
    return match[1] if match else ""


def causes_in(message: str) -> list[ProbeCause]:
    """Return the causes that the message of a failure names."""
    sentence = listeners_in(message)
    is_named = {
        ProbeCause.OTHER_ADDRESS: sentence.startswith("it listens only"),
        ProbeCause.OTHER_PORT: ", not on " in sentence,
        ProbeCause.HOST_REJECTED: ": status 400; " in message,
    }
    return [cause for cause in ProbeCause if is_named[cause]]
