"""The warning Events that report faults which no status shows.

Nodes and the control node write them, and diagnoses read them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

DENIED = "NetworkPolicyDenied"
"""The reason for a connection that a policy denied. The Event is about the isolated pod."""
VOLUME_FULL = "VolumeFull"
"""The reason for a volume without free space or inodes. The Event repeats while that lasts."""
VOLUME_FILLING = "VolumeFilling"
"""The reason for a volume that will be full within a day. The Event is about its claim."""
FILLING_REPEAT_S = 60.0
"""How often that Event repeats while the forecast holds."""
DENIED_CLIENT = "denied-client"
"""The cache's index of Events by the result of `denied_client`."""

_CLIENT = re.compile(r"Denied a connection from pod (\S+/\S+) to ")
_RULE = re.compile(
    r"(?:port (\d{1,5}))?: no (egress|ingress) rule of "
    r"NetworkPolicy (.+?)(?: and \d+ more)? allows it"
)


class ReportedDenial(NamedTuple):
    """What an Event says about a denied connection."""

    port: int = 0
    """0 if the protocol has no ports."""
    is_egress: bool = False
    policies: tuple[str, ...] = ()
    """The names of the first few policies that isolate the pod, without their namespace."""


def denied_client(event: core.Event) -> str:
    """Return the "namespace/name" of the pod whose connection an Event reports as denied, or ""."""
    match = _CLIENT.search(event.message) if event.reason == DENIED else None
    return match[1] if match else ""


def reported_denial(event: core.Event) -> ReportedDenial:
    """Return the details of a denied connection. They are empty for any other Event."""
    match = _RULE.search(event.message) if event.reason == DENIED else None
    if match is None:
        return ReportedDenial()
    policies = tuple(name.rpartition("/")[2] for name in match[3].split(", "))
    return ReportedDenial(int(match[1] or 0), match[2] == "egress", policies)


def is_between_pods(event: core.Event) -> bool:
    """Return whether both ends of the connection that an Event reports as denied are pods."""
    return bool(denied_client(event)) and " to pod " in event.message


def full_claim(event: core.Event) -> str:
    """Return the name of the claim whose volume an Event reports as full, or ""."""
    match = re.search(r'\(claim "([^"]+)"\)', event.message)
    return match[1] if match else ""
