"""Keep the administrator's kubeconfig on a control node valid, and its addresses up to date."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

import structlog

from holdfast.api import atomic_files, ip_families, kubeconfig
from holdfast.api.concurrency import wait_for_event
from holdfast.api.errors import ApiError
from holdfast.control.access.ca import CertificateAuthority, RenewalWindow
from holdfast.control.config import ControlConfig

CHECK_S = 10.0

log = structlog.get_logger()


class AdminKubeconfig:
    """Rewrites the file when it is lost, when the members or CAs change, and before it expires."""

    def __init__(
        self,
        config: ControlConfig,
        ca: CertificateAuthority,
        cluster_id: str,
        knows_members: Callable[[], bool] = lambda: True,
    ) -> None:
        self._knows_members = knows_members
        self._cluster_id = cluster_id
        self._write = partial(write, config, ca, cluster_id)
        self._ca = ca
        self._path = config.kubeconfig
        self._endpoints: tuple[str, ...] = ()
        self._window = RenewalWindow()

    def set_endpoints(self, endpoints: tuple[str, ...]) -> None:
        """Write the file with these addresses of the control nodes."""
        if self._path and not self._knows_members():
            # If the store has lost its data, `holdfast repair` finds the others in this file.
            with contextlib.suppress(ApiError):
                if (old := kubeconfig.load_admin(self._path)).cluster_id == self._cluster_id:
                    endpoints = (*endpoints, *old.addresses)
        self._endpoints, window = endpoints, self._ca.renewal_window()
        self._window = window if self._write(endpoints) else RenewalWindow()

    async def run(self) -> None:
        """Renew the file until cancelled. Call `set_endpoints` first."""
        changed = asyncio.Event()
        self._ca.listeners.append(changed.set)
        while True:
            await wait_for_event(changed, CHECK_S)
            changed.clear()
            if not self._window.is_open(self._ca) or self._is_lost():
                self.set_endpoints(self._endpoints)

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
