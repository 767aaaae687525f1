"""The mark with which new connections wait while a service of an application is being replaced.

The EndpointSlice controller puts it on the slices of a Service that has lost its last ready pod to
a replacement. Proxies then drop the TCP handshakes that they would reject, and the clients' kernels
repeat them. A proxy counts `LIMIT_S` on its own clock, so that a hold also ends without the control
plane (I7). A proxy that does not know the mark rejects connections as usual.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import application_in

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice

HELD_SINCE = "holdfast.dev/held-since"
"""On an EndpointSlice: when the hold began, in Unix milliseconds on the leader's clock."""
LIMIT_S = 30.0
"""How long a hold lasts at most."""


def applies_to(service: Service) -> bool:
    """Return whether a Service may hold connections. Only those of applications do."""
    return application_in(service.metadata.labels) is not None


def since_ms(slices: Iterable[EndpointSlice]) -> int:
    """Return when the hold of a Service's slices began, or 0 if they have none."""
    texts = (each.metadata.annotations.get(HELD_SINCE, "") for each in slices)
    return max((int(text) for text in texts if len(text) < 16 and text.isdecimal()), default=0)
