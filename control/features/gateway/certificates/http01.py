"""Has this cluster's gateways serve HTTP-01 challenges, through the routing table."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge, RoutingItem
from holdfast.control.features.gateway.certificates.orders import OrderFailedError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.control.features.gateway.distributor import RoutingTerm


def is_listening(routing: RoutingTerm, frontends: Iterable[str]) -> bool:
    """Return whether a connected gateway serves one of the frontends without TLS."""
    items = filter(None, map(routing.items.get, frontends))
    ports = {item.frontend.port for item in items if not item.frontend.tls}
    states = (state for state in routing.gateways.values() if state.connected)
    return any(ports.intersection(state.listening_ports or ()) for state in states)


def put(
    routing: RoutingTerm, namespace: str, challenges: Iterable[AcmeChallenge], member: str = ""
) -> None:
    """Replace a namespace's challenges: its own, or those of a member of the federation."""
    suffix = f"/{member}" if member else ""
    items = [
        RoutingItem(key=f"challenge/{namespace}/{item.hostname}{suffix}", challenge=item)
        for item in challenges
    ]
    routing.put((__name__, namespace, member), items)


async def wait_served(
    routing: RoutingTerm, challenges: Iterable[AcmeChallenge], timeout_s: float
) -> None:
    """Wait until the gateways serve challenges that were put. Raises OrderFailedError."""
    try:
        async with concurrency.timeout(timeout_s):
            await routing.wait_applied()
    except (TimeoutError, ApiError):
        message = f"A gateway did not apply the challenge within {timeout_s:g} s"
        raise OrderFailedError(message) from None
    if not all(is_listening(routing, item.frontends) for item in challenges):
        raise OrderFailedError("No gateway serves the challenge")
