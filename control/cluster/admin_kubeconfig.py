"""Keep the administrator's kubeconfig on a control node valid, and its addresses up to date."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

import structlog

from holdfast.api import kubeconfig
from holdfast.api.errors import ApiError
from holdfast.api.tls import certificates
from holdfast.control.access.ca import ADMIN, CertificateAuthority, RenewalWindow
from holdfast.control.access.revocations import Revocations
from holdfast.control.config import ControlConfig
from holdfast.system.files import atomic_files
from holdfast.system.network import ip_families
from holdfast.system.process.concurrency import wait_for_event

CHECK_S = 10.0
_SKEW_MS = 1000
"""Another control node, with its own clock, may have renewed the certificate."""

log = structlog.get_logger()


class AdminKubeconfig:
    """Rewrites the file when it is lost, old or revoked, and when the members or CAs change."""

    def __init__(
        self,
        config: ControlConfig,
        ca: CertificateAuthority,
        cluster_id: str,
        knows_members: Callable[[], bool] = lambda: True,
        revocations: Revocations | None = None,
    ) -> None:
        self._knows_members = knows_members
        self._cluster_id = cluster_id
        self._write = partial(write, config, ca, cluster_id)
        self._ca = ca
        self._path = config.kubeconfig
        self._endpoints: tuple[str, ...] = ()
        self._window = RenewalWindow()
        self._revocations = revocations
        self._written_at_ms = 0
        self._read: tuple[int, int | None] = (0, None)
        """The file's ctime when it was last read, and when its certificate was issued."""

    def set_endpoints(self, endpoints: tuple[str, ...]) -> None:
        """Write the file with these addresses of the control nodes."""
        if self._path and not self._knows_members():
            # If the store has lost its data, `holdfast repair` finds the others in this file.
            with contextlib.suppress(ApiError):
                if (old := kubeconfig.load_admin(self._path)).cluster_id == self._cluster_id:
                    endpoints = (*endpoints, *old.addresses)
        self._written_at_ms = int(self._ca.clock() * 1000)
        self._endpoints, window = endpoints, self._ca.renewal_window()
        self._window = window if self._write(endpoints) else RenewalWindow()

    async def run(self) -> None:
        """Renew the file until cancelled. Call `set_endpoints` first."""
        changed = asyncio.Event()
        self._ca.listeners.append(changed.set)
        if self._revocations:
            self._revocations.listen(lambda name: changed.set() if name == ADMIN.name else None)
        while True:
            await wait_for_event(changed, CHECK_S)
            changed.clear()
            if not self._window.is_open(self._ca) or self._is_lost() or self._is_outdated():
                self.set_endpoints(self._endpoints)

    def _is_outdated(self) -> bool:
        """Return whether the file's certificate is revoked, or an earlier copy was put back."""
        if (issued_at_ms := self._issued_at_ms()) is None:
            return False
        if self._revocations and self._revocations.is_revoked(ADMIN.name, issued_at_ms):
            return True
        return issued_at_ms < self._written_at_ms - _SKEW_MS

    def _issued_at_ms(self) -> int | None:
        with contextlib.suppress(OSError, ApiError):
            if self._path and (changed_ns := self._path.stat().st_ctime_ns) != self._read[0]:
                self._read = changed_ns, None
                if pem := kubeconfig.load_admin(self._path).certificate_pem:
                    self._read = changed_ns, certificates.from_pem(pem).issued_at_ms
        return self._read[1]

    def _is_lost(self) -> bool:
        with contextlib.suppress(OSError):
            return self._path is not None and atomic_files.is_lost(self._path)
        return False


def write(
    config: ControlConfig, ca: CertificateAuthority, cluster_id: str, endpoints: tuple[str, ...]
) -> bool:
    """Write the kubeconfig, if there is to be one, with this node's addresses first.

    If that fails (a full disk, invalid YAML), the old file stays. One valid address is enough for a
    client to discover the others. Returns False after such a failure.
    """
    if (path := config.kubeconfig) is None:
        return True
    own_endpoints = [address for address in config.endpoints if address in endpoints]
    ordered = tuple(dict.fromkeys((*own_endpoints, *endpoints)))
    host, port = config.public_address
    server = f"https://{ip_families.host_port(host, port or kubeconfig.REST_PORT)}"
    try:
        kubeconfig.update(path, kubeconfig.ours(ca.admin(ordered, cluster_id), server))
    except (ApiError, OSError) as error:
        log.warning("kubeconfig not written", path=str(path), error=str(error))
        return False
    return True
