"""Finds out whether the network or the pod is the reason why HAProxy could not connect."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable
from itertools import islice

PROBES_MAX = 64
"""The most endpoints that are tried for one report."""
TIMEOUT_S = 0.25


async def find_reachable(endpoints: Iterable[tuple[str, int]]) -> set[tuple[str, int]]:
    """Return the addresses and ports that accept or refuse a connection. No data is sent."""
    tried = list(islice(endpoints, PROBES_MAX))
    results = await asyncio.gather(*(_is_reachable(*endpoint) for endpoint in tried))
    return {endpoint for endpoint, is_reachable in zip(tried, results, strict=True) if is_reachable}


async def _is_reachable(address: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
            async with asyncio.timeout(TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(probe, (address, port))
    except OSError as error:
        return isinstance(error, ConnectionError)
    return True
