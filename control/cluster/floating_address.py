"""The floating address: a virtual IPv4 address that always reaches the leader's REST server.

Every control node listens on it, and the leader adds it to its network interface and announces it
with gratuitous ARP. The address has a short lifetime that the leader keeps extending, so the kernel
removes it from a control node that crashed or hangs.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Interface
from typing import NamedTuple

import structlog
from pyroute2 import IPRoute, NetlinkError

from holdfast.api.transport import arp
from holdfast.system.process.concurrency import shield

RENEW_S = 1.0
LIFETIME_S = 4
_PERMANENT = 0x80
"""IFA_F_PERMANENT of <linux/if_addr.h>: the address has no lifetime."""

log = structlog.get_logger()


class InterfaceAddress(NamedTuple):
    """An IPv4 address of this machine."""

    link_index: int
    address: IPv4Interface
    is_permanent: bool


def choose_link(
    floating: str, listen_addresses: Sequence[str], present: Sequence[InterfaceAddress]
) -> int:
    """Return the index of the network interface for the floating address.

    `floating` is the floating address, `listen_addresses` lists the addresses that the control node
    listens on, and `present` lists all addresses of this machine. Raises a ValueError that names
    the flag.
    """
    wanted = IPv4Address(floating)
    if floating in listen_addresses or any(
        candidate.address.ip == wanted and candidate.is_permanent for candidate in present
    ):
        raise ValueError(f"--floating-address {floating} is an address of this machine already")
    for candidate in present:
        if str(candidate.address.ip) in listen_addresses and wanted in candidate.address.network:
            return candidate.link_index
    raise ValueError(
        f"--floating-address {floating} is not in the subnet of any --listen address: choose a "
        "free address there, or use a load balancer with --control-plane-endpoint"
    )


class FloatingAddress:
    """Holds the floating address while this control node is the leader."""

    def __init__(self, address: str, listen_addresses: Sequence[str]) -> None:
        """Find the network interface for `address`. This call blocks.

        `listen_addresses` lists the addresses that the control node listens on. Raises ValueError
        if none of them is in a suitable subnet, or if the process lacks the necessary capabilities.
        """
        self._address = address
        # With one thread, a release always follows a renewal that was requested before it.
        self._thread = ThreadPoolExecutor(1, "floating-address")
        with IPRoute() as netlink:
            present = [
                InterfaceAddress(
                    entry["index"],
                    IPv4Interface((entry.get("local"), entry["prefixlen"])),
                    bool(entry["flags"] & _PERMANENT),
                )
                for entry in netlink.addr("dump", family=socket.AF_INET)
            ]
        self._link_index = choose_link(address, listen_addresses, present)
        try:
            self._release()  # A process that was just killed may have left the address behind.
            # Announcing no addresses only checks that this process may open a raw socket.
            arp.announce(socket.if_indextoname(self._link_index), ())
        except PermissionError:
            raise ValueError("--floating-address needs CAP_NET_ADMIN and CAP_NET_RAW") from None

    async def lead(self) -> None:
        """Hold the address until cancelled."""
        log.info("taking the floating address", address=self._address)
        loop, last_problem = asyncio.get_running_loop(), ""
        try:
            while True:
                problem = await loop.run_in_executor(self._thread, self._renew)
                if problem and problem != last_problem:
                    log.warning("cannot hold the floating address", why=problem)
                last_problem = problem
                await asyncio.sleep(RENEW_S)
        finally:
            await shield(loop.run_in_executor(self._thread, self._release))

    def _renew(self) -> str:
        """Add the address or extend its lifetime, and announce it. Return the error, if any."""
        try:
            with IPRoute() as netlink:
                netlink.addr(
                    "replace",
                    index=self._link_index,
                    address=self._address,
                    prefixlen=32,
                    valid_lft=LIFETIME_S,
                    preferred_lft=LIFETIME_S,
                )
                arp.announce(socket.if_indextoname(self._link_index), (self._address,))
        except (NetlinkError, OSError) as error:
            return str(error)
        return ""

    def _release(self) -> None:
        """Remove the address from the interface.

        Raises PermissionError. Other netlink errors are ignored, because the address is then
        already gone or will expire.
        """
        try:
            with IPRoute() as netlink:
                netlink.addr("del", index=self._link_index, address=self._address, prefixlen=32)
        except NetlinkError as error:
            if error.code == errno.EPERM:
                raise PermissionError from None
