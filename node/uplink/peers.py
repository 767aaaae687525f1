"""Probe the pods of another node, when the control plane has lost that node's heartbeats.

The probe is a TCP connection that is closed at once, like a `tcpSocket` readiness probe.
"""

from __future__ import annotations

import asyncio
from ipaddress import ip_address

from holdfast.api.rpc.v1.sessions_pb2 import PeerProbe
from holdfast.system.process import concurrency


async def is_reachable(probe: PeerProbe) -> bool:
    """Return whether any of the probe's targets accepts a connection before its timeout."""
    attempts = [asyncio.create_task(_accepts(target)) for target in probe.targets]
    try:
        async with concurrency.timeout(probe.timeout_ms / 1000):
            for attempt in asyncio.as_completed(attempts):
                if await attempt:
                    return True
    except TimeoutError:
        return False
    finally:
        for task in attempts:
            task.cancel()
    return False


async def _accepts(target: PeerProbe.Target) -> bool:
    try:
        transport, _ = await asyncio.get_running_loop().create_connection(
            asyncio.Protocol, str(ip_address(target.ip)), target.port
        )
    except (OSError, OverflowError, ValueError):
        return False
    transport.close()
    return True
