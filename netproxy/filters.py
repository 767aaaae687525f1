"""The interface to a packet filter backend, such as iptables or nftables.

The proxy holds one `PacketFilter`. It passes `apply` the complete desired state at startup and
after a failure, and otherwise passes `update` only the ports that changed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass
from typing import Protocol

from holdfast.netproxy.forwarding import Forwarding, ProxySite, ServicePort, ports_in


class FilterError(Exception):
    """The kernel or its command-line tool rejected a change. The message says why."""


@dataclass(frozen=True, slots=True)
class ApplyResult:
    """The number of chains and set elements that one `apply` or `update` wrote and deleted."""

    written: int = 0
    deleted: int = 0
    restored: tuple[str, ...] = ()
    """Describes the rules that were written again, because another program had removed them."""


@dataclass(frozen=True, slots=True)
class PortChanges:
    """The difference between two sets of Service ports. A port that changed is in both fields."""

    removed: tuple[ServicePort, ...] = ()
    """The ports that no longer apply, exactly as they were added."""
    added: tuple[ServicePort, ...] = ()

    def in_family(self, family: str) -> PortChanges:
        """Return the changes to the ports of one IP family."""
        return PortChanges(ports_in(family, self.removed), ports_in(family, self.added))

    def apply_to(self, ports: Counter[ServicePort]) -> None:
        """Remove and add the ports in place."""
        for port in self.removed:
            ports[port] -= 1
            if not ports[port]:
                del ports[port]
        ports.update(self.added)


class PacketFilter(Protocol):
    """A packet filter backend. The caller never overlaps calls."""

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state, atomically for each Service address and port.

        Raises FilterError, after which the next call rereads the kernel's rules.
        """

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Like `apply`, given the changes since the previous call, which must have succeeded."""

    def forget(self, edited: Collection[str] = ()) -> None:
        """Make the next `apply` or `update` check the kernel's rules, and repair them.

        `edited` names tables that are known to differ, even if the check finds nothing.
        """

    async def remove(self) -> None:
        """Remove all of Holdfast's rules and no others. Raises FilterError."""
