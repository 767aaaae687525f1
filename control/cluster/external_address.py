"""Find the public address at which machines outside the private network reach this control node.

A control node opens no listener on a public address unless a flag asks for that, or its data
directory has DETECTION_MARKER.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace

import structlog

from holdfast.control.config import ControlConfig
from holdfast.system.network import host_addresses, ip_families
from holdfast.system.network.host_addresses import DETECTION_MARKER

ATTEMPTS = 3
RETRY_S = 0.5

log = structlog.get_logger()


async def resolve(config: ControlConfig) -> ControlConfig:
    """Return the configuration with its external addresses, and the listeners that they need."""
    external = config.external_addresses
    if external is None:
        detected = await _detect(config.listen[0])
        external = tuple(address for address in detected if _may_serve(config, address))
    receivers = tuple(filter(None, map(_receiver_of, external)))
    return replace(config, external_addresses=external, external_listen=receivers)


def remember_closed(config: ControlConfig) -> None:
    """Make `--external-address none` last, so that a lost flag does not open the API again."""
    if config.has_external_flag and config.external_addresses == ():
        with contextlib.suppress(OSError):
            (config.data_dir / DETECTION_MARKER).unlink()


def _may_serve(config: ControlConfig, address: str) -> bool:
    """Return whether a detected address was opened, or leads to a listener anyway."""
    return (
        config.has_external_flag
        or address in (config.control_plane_endpoint or ())
        or (config.data_dir / DETECTION_MARKER).exists()
        or _receiver_of(address) in config.listen
    )


def _receiver_of(address: str) -> str:
    """Return where connections arrive. NAT delivers to the address that reaches the internet."""
    return address if host_addresses.is_local(address) else host_addresses.source_address()


async def _detect(own_address: str) -> tuple[str, ...]:
    """Return the public address, unless the control node is meant for this machine only."""
    for _ in range(ATTEMPTS if ip_families.is_routable(own_address) else 0):
        try:
            address = await host_addresses.public_address(own_address)
        except OSError as error:
            log.warning("cannot detect the public address", why=str(error))
            await asyncio.sleep(RETRY_S)
        else:
            return (address,) if address else ()
    return ()
