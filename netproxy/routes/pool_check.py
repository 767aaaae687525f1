"""Test whether the network carries the load balancer addresses that this node announces with ARP.

The node pings a few other nodes from its own address and from the pool's. If only the first kind is
answered, the network drops addresses that it did not assign, as those of clouds and VPNs do.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import ExitStack

from holdfast.netproxy.routes import probes

PEERS_MAX = 3
ADDRESSES_MAX = 4
_COPIES = 3


async def find_problem(
    addresses: Sequence[str], node_ip: str, peers: Sequence[str], wait_s: float
) -> str | None:
    """Return why the addresses are unreachable, "" if they are not, or None if nobody answered.

    A peer answers at the end of its round of probes, so `wait_s` must be longer than that.
    """
    # A peer may start, stop or answer at any moment. So the pool's pings are sent before and after
    # the node's own, and are read last.
    tested = list(addresses[:ADDRESSES_MAX])
    pings: dict[str, list[socket.socket | None]] = {source: [] for source in (node_ip, *tested)}
    with ExitStack() as stack:
        for source in tested + [node_ip, *tested] * (_COPIES - 1):
            for peer in peers[:PEERS_MAX]:
                pings[source].append(stack.enter_context(probes.send_probe(source, peer)))
        await asyncio.sleep(wait_s)
        lost = [source for source, sent in pings.items() if not any(map(probes.was_answered, sent))]
    if node_ip in lost:
        return None
    if not lost:
        return ""
    return (
        f"other nodes reach {node_ip} but not {lost[0]}, because the network does not carry "
        "addresses that are announced with ARP"
    )
