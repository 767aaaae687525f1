"""The record of the pods on a node whose short names the cluster DNS completes, as Docker's does.

The node agent writes it before such a pod's first container starts, and netproxy reads it for a
query. It needs no control plane, and outlives both programs.

It is a directory with one symbolic link for each address, so that an entry is written and read
in one system call. A link's target is NAMESPACE/POD_UID/SANDBOX_ID.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class DnsClient(NamedTuple):
    """The pod that has an address."""

    namespace: str
    uid: str
    sandbox_id: str


class DnsClients:
    """The record in a node's directory. Changes raise OSError."""

    def __init__(self, node_directory: Path) -> None:
        self._directory = node_directory / "dns-clients"

    def get(self, address: str) -> DnsClient | None:
        """Return the client that has an address. You can call this on the event loop."""
        try:
            parts = (self._directory / address).readlink().parts
        except OSError:
            return None
        return DnsClient(*parts) if len(parts) == len(DnsClient._fields) else None

    def set(self, addresses: Iterable[str], client: DnsClient | None) -> None:
        """Record who has these addresses now. None stands for a pod that is no such client."""
        for address in addresses:
            if self.get(address) == client:
                continue
            link = self._directory / address
            link.unlink(missing_ok=True)
            if client is not None:
                self._directory.mkdir(exist_ok=True)
                link.symlink_to("/".join(client))

    def remove_pod(self, uid: str) -> None:
        """Remove the addresses of a pod."""
        with contextlib.suppress(FileNotFoundError):
            for link in self._directory.iterdir():
                if (client := self.get(link.name)) and client.uid == uid:
                    link.unlink(missing_ok=True)
