"""Choose the node's InternalIP and ExternalIP where no flag gives them, and notice changes.

The InternalIP is the address of the default route. A node that reached the cluster over another
network when it joined uses its address on that network, and never falls back to the default route,
which may be public.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path

import structlog

from holdfast.api.client import Endpoint
from holdfast.api.tls import credentials
from holdfast.node import host
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import host_addresses, ip_families

INTERNAL_EVERY_S = 2.0
EXTERNAL_EVERY_S = 30.0
_LOOPBACK = "127.0.0.1"
_INTERNAL_FILE = "internal-ip"
"""The file in the data directory with the node's address, if that is not the default route's."""
_EXTERNAL_FILE = "external-ip"
"""The file with the last detected public address, for when the metadata service fails."""

log = structlog.get_logger()


class AddressChangedError(Exception):
    """The node has a new InternalIP, with which the agent must start again."""


def internal_ip(directory: Path) -> str:
    """Return the address for an agent with this data directory, or loopback if there is none."""
    return _read(directory / _INTERNAL_FILE) or host.address()


def remember_network(directory: Path, cluster: Endpoint) -> None:
    """Save the address that leads to the control nodes, unless it is that of the default route."""
    source = host_addresses.source_address(ip_families.host_of(cluster.addresses[0]))
    if ip_families.is_routable(source) and source != host_addresses.source_address():
        _save(directory / _INTERNAL_FILE, source)


async def watch_internal_ip(current: str, directory: Path, credentials_dir: Path) -> None:
    """Raise AddressChangedError once the machine has lost its address and has another."""

    def successor() -> str:
        if _read(directory / _INTERNAL_FILE) and credentials.exist(credentials_dir):
            remember_network(directory, credentials.read(credentials_dir))
        return internal_ip(directory)

    while True:
        await asyncio.sleep(INTERNAL_EVERY_S)
        is_lost = current == _LOOPBACK or not host_addresses.is_local(current)
        if is_lost and (new := await asyncio.to_thread(successor)) not in (current, _LOOPBACK):
            log.warning("the node's address has changed, restarting", old=current, new=new)
            raise AddressChangedError


def detects_by_default(directory: Path) -> bool:
    """Return whether the node detects its public address without a flag.

    Call this before the agent first runs, while a new data directory can be recognized.
    """
    marker = directory / host_addresses.DETECTION_MARKER
    if not (directory / "pods").exists():
        _save(marker, "")
    return marker.exists()


class ExternalIpDetector:
    """Finds the node's public address, which a cloud can change while the machine runs."""

    def __init__(self, directory: Path, node_ip: str) -> None:
        self._file = directory / _EXTERNAL_FILE
        self._node_ip = node_ip
        self._address = _read(self._file)
        self._problem = ""

    async def detect(self) -> tuple[str, ...]:
        """Return the node's ExternalIPs, or the previous ones if the cloud does not answer."""
        try:
            address = await host_addresses.public_address(self._node_ip)
        except OSError as error:
            if str(error) != self._problem:
                log.warning("cannot detect the public address", why=str(error))
            self._problem = str(error)
        else:
            if address != self._address:
                await asyncio.to_thread(_save, self._file, address)
            self._address, self._problem = address, ""
        return (self._address,) if self._address else ()

    async def run(self, report: Callable[[tuple[str, ...]], None]) -> None:
        """Report the addresses periodically, until cancelled."""
        while True:
            await asyncio.sleep(EXTERNAL_EVERY_S)
            report(await self.detect())


def _read(path: Path) -> str:
    with contextlib.suppress(OSError, ValueError):
        return ip_families.canonical_address(path.read_text().strip())
    return ""


def _save(path: Path, address: str) -> None:
    try:
        atomic_files.write(path, f"{address}\n".encode(), Durability.NEW)
    except OSError as error:
        log.warning("address not saved", path=str(path), why=error.strerror)
