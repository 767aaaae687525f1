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
PID_LIMIT = "PIDLimitReached"
"""The reason for a pod that can start hardly any more processes. The Event repeats likewise."""
VOLUME_REPLACED = "VolumeReplaced"
"""The reason for a mount that has lost its volume's directory. The Event repeats likewise."""
EXCESSIVE_MEMORY, EXCESSIVE_CPU = "ExcessiveMemory", "ExcessiveCPU"
"""The reasons for the pod that takes most of what its node is short of. They repeat likewise."""
LOG_FLOOD = "LogFlood"
"""The reason for a pod that keeps replacing all of its log files. The Event repeats likewise."""
FULL_CLAIM = "holdfast.dev/full-claim"
"""The annotation of a VolumeFull Event which names the claim, if the volume has one."""
VOLUME_FILLING = "VolumeFilling"
"""The reason for a volume that will be full within a day. The Event is about its claim."""
FILLING_REPEAT_S = 60.0
"""How often that Event repeats while the forecast holds."""
DENIED_CLIENT = "denied-client"
"""The cache's index of Events by the result of `denied_client`."""

_CLIENT = "holdfast.dev/denied-client"
_SERVER = "holdfast.dev/denied-server"
_PROTOCOL = "holdfast.dev/denied-protocol"
_PORT = "holdfast.dev/denied-port"
_DIRECTION = "holdfast.dev/denied-direction"
_POLICIES = "holdfast.dev/denied-by"


class ReportedDenial(NamedTuple):
    """What an Event says about a denied connection."""

    port: int = 0
    """0 if the protocol has no ports."""
    is_egress: bool = False
    policies: tuple[str, ...] = ()
    """The names of the first few policies that isolate the pod, without their namespace."""


class DeniedEnds(NamedTuple):
    """The ends of a denied connection. Each is a pod's "namespace/name", or else an address."""

    client: str
    server: str
    protocol: str = "TCP"


def denial_annotations(denial: ReportedDenial, ends: DeniedEnds) -> tuple[tuple[str, str], ...]:
    """Return the annotations of the Event for a denied connection."""
    values = {
        _CLIENT: ends.client,
        _SERVER: ends.server,
        _PROTOCOL: ends.protocol,
        _PORT: str(denial.port or ""),
        _DIRECTION: "Egress" if denial.is_egress else "Ingress",
        _POLICIES: ",".join(denial.policies),
    }
    return tuple((key, value) for key, value in values.items() if value)


def denied_ends(event: core.Event) -> DeniedEnds:
    """Return the ends of a denied connection. They are empty for any other Event."""
    return DeniedEnds(*(_denial_annotation(event, key) for key in (_CLIENT, _SERVER, _PROTOCOL)))


def denied_client(event: core.Event) -> str:
    """Return the "namespace/name" of the pod whose connection an Event reports as denied, or ""."""
    client = _denial_annotation(event, _CLIENT)
    return client if "/" in client else ""


def reported_denial(event: core.Event) -> ReportedDenial:
    """Return the details of a denied connection. They are empty for any other Event."""
    port, policies = _denial_annotation(event, _PORT), _denial_annotation(event, _POLICIES)
    return ReportedDenial(
        int(port) if re.fullmatch("[0-9]{1,5}", port) else 0,
        _denial_annotation(event, _DIRECTION) == "Egress",
        tuple(filter(None, policies.split(","))),
    )


def is_between_pods(event: core.Event) -> bool:
    """Return whether both ends of the connection that an Event reports as denied are pods."""
    return bool(denied_client(event)) and "/" in _denial_annotation(event, _SERVER)


def _denial_annotation(event: core.Event, key: str) -> str:
    """Return an annotation or "". Users can create Events, so it may have any value."""
    return event.metadata.annotations.get(key, "") if event.reason == DENIED else ""


def full_claim(event: core.Event) -> str:
    """Return the name of the claim whose volume an Event reports as full, or ""."""
    return event.metadata.annotations.get(FULL_CLAIM, "")
