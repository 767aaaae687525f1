"""Look after the small files beside a control node's store, also for `holdfast repair`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

import structlog

from holdfast.api.local.recovery_files import DAMAGE_NOTE, PEER_HINTS, PEER_HINTS_MAX
from holdfast.control.access.ca import CERTIFICATE, CertificateAuthority, save_ca
from holdfast.control.cluster import marker
from holdfast.control.manager import Component
from holdfast.control.store import directory
from holdfast.control.store.engine import CorruptStoreError, FatalStoreError
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import ip_families

CHECK_S = 10.0
_CURE = (
    "on an installed machine, run `holdfast repair`; elsewhere, move the directory away and join"
    " again as a new member, or restore a backup"
)

log = structlog.get_logger()


@contextlib.contextmanager
def noting_damage(data_dir: Path) -> Iterator[None]:
    """Leave a note if the block ends because of a corrupt store, and add the cure to the error."""
    try:
        yield
    except CorruptStoreError as error:
        if not (data_dir / CERTIFICATE).exists():
            raise CorruptStoreError(f"{error}: choose another data directory") from error
        with contextlib.suppress(OSError):
            atomic_files.write(data_dir / DAMAGE_NOTE, str(error).encode(), Durability.NEW)
        raise CorruptStoreError(f"{error}: {_CURE}") from error


def check_has_ca(data_dir: Path) -> None:
    """Raise StoreError if a store has lost its CA. A new one would overwrite its key."""
    if (data_dir / CERTIFICATE).exists() or not (data_dir / CERTIFICATE).with_name(
        "ca.key"
    ).exists():
        return
    if directory.has_store(data_dir) or ((etcd := marker.read(data_dir)) and etcd.cluster_id):
        cure = "run `holdfast repair`, or copy ca.pem from the credentials of a node"
        raise FatalStoreError(f"{data_dir / CERTIFICATE} is missing: {cure}")


def peer_hints(data_dir: Path, own_peer: str) -> list[str]:
    """Return further addresses at which other members may listen."""
    try:
        words = (data_dir / PEER_HINTS).read_text("ascii", "replace").split()[:PEER_HINTS_MAX]
    except OSError:
        return []
    port = int(own_peer.rpartition(":")[2])
    hosts = filter(ip_families.parse_address, words)
    return [hint for host in hosts if (hint := ip_families.host_port(host, port)) != own_peer]


def component(data_dir: Path, ca: CertificateAuthority, is_ready: Callable[[], bool]) -> Component:
    """Return what writes the CA again if its files are lost, and drops outdated notes."""
    return Component("data-files", run=lambda _: _maintain(data_dir, ca, is_ready))


async def _maintain(data_dir: Path, ca: CertificateAuthority, is_ready: Callable[[], bool]) -> None:
    while True:
        await asyncio.sleep(CHECK_S)
        with contextlib.suppress(OSError):
            _restore_ca(data_dir, ca)
            if is_ready():
                for name in (DAMAGE_NOTE, PEER_HINTS):
                    (data_dir / name).unlink(missing_ok=True)


def _restore_ca(data_dir: Path, ca: CertificateAuthority) -> None:
    files = (data_dir / CERTIFICATE, (data_dir / CERTIFICATE).with_name("ca.key"))
    if data_dir.exists() and any(map(atomic_files.is_lost, files)):
        # This rare write blocks, so that it cannot overtake that of a rotation.
        save_ca(data_dir, ca.trust.encode(), ca.keyring_pem)
        log.warning("the CA's files were lost, and are written again")
