"""Send probes through a tun device, so that the kernel treats them as packets that arrive.

A process's own packets pass neither PREROUTING nor FORWARD, and firewalls accept all that arrives
on loopback, so an ordinary socket would miss what stops pods and clients.

A client's probe comes from a dummy address that is routed to the device. A pod's probe comes from
one of the node's own addresses in its pod range, so its answer arrives at a socket. The device
disappears with the process. A probe waits until it is answered; the caller sets the timeout.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import secrets
import socket
import struct
from ipaddress import ip_address

from holdfast.api.objects.network_probes import DEVICE
from holdfast.netproxy.dependencies import packets
from holdfast.netproxy.dependencies.misses import DependencyResult
from holdfast.netproxy.forwarding import ServiceEndpoint
from holdfast.netproxy.routes import rtnetlink, sysctls
from holdfast.netproxy.routes.desired import host_route, is_ipv6
from holdfast.netproxy.routes.probes import bound_socket

CLIENT_IPV4, CLIENT_IPV6 = "192.0.0.8", "100::8"
"""IPv4's dummy address, and one of IPv6's discard prefix. No real host has them."""
PACKET_BYTES_MAX = 2048
_TUNSETIFF, _IFF_TUN_NO_PI = 0x400454CA, 0x1001
_RTPROT_KERNEL = 2
"""Neither netproxy's router nor systemd-networkd deletes a route with this protocol."""


class ProbeDevice:
    """The tun device. Call `prepare` before each round, and `close` at the end."""

    def __init__(self) -> None:
        self.router_address = ""
        self._descriptor = -1
        self._waiting: dict[int, asyncio.Future[int]] = {}  # By the client's port.

    @property
    def _client(self) -> str:
        return CLIENT_IPV6 if is_ipv6(self.router_address) else CLIENT_IPV4

    async def prepare(self, router_address: str) -> None:
        """Create the device, or restore what other programs have changed. Raises OSError."""
        if router_address != self.router_address:
            self.close()
            self.router_address = router_address
        if self._descriptor < 0:
            self._descriptor = await asyncio.to_thread(_create)
            asyncio.get_running_loop().add_reader(self._descriptor, self._read)
        await asyncio.to_thread(_configure, router_address, self._client)

    def close(self) -> None:
        """Remove the device."""
        if self._descriptor >= 0:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1

    async def connect_as_client(self, target: ServiceEndpoint) -> DependencyResult:
        """Begin a TCP handshake from outside the cluster, and reset it."""
        while (port := _random_port()) in self._waiting:
            pass
        source, sequence = ServiceEndpoint(self._client, port), secrets.randbits(31)
        flags = self._waiting[port] = asyncio.get_running_loop().create_future()
        try:
            self._send(packets.segment(source, target, packets.SYN, sequence))
            if not await flags & packets.SYN:
                return DependencyResult.REFUSED
        finally:
            del self._waiting[port]
        self._send(packets.segment(source, target, packets.RST, sequence + 1))
        return DependencyResult.ANSWERED

    async def connect_as_pod(self, target: ServiceEndpoint) -> None:
        """Begin a TCP handshake, and wait for any answer. The kernel resets it."""
        source = ServiceEndpoint(self.router_address, _random_port())
        packet = packets.segment(source, target, packets.SYN, secrets.randbits(31))
        await self._exchange(packet, packets.TCP, source.address, target.address)

    async def ping_pod(self, address: str) -> None:
        """Ping a pod of this node from the bridge's address, which is the pod's gateway."""
        source = str(ip_address(self.router_address) + 1)
        protocol = packets.ICMPV6 if is_ipv6(address) else packets.ICMP
        packet = packets.ping(source, address, _random_port())
        await self._exchange(packet, protocol, source, address)

    async def ask_as_pod(self, target: ServiceEndpoint, data: bytes) -> bytes:
        """Send a UDP datagram, and return the answer."""
        with bound_socket(self.router_address, 0) as receiver:
            source = ServiceEndpoint(self.router_address, receiver.getsockname()[1])
            self._send(packets.datagram(source, target, data))
            return await asyncio.get_running_loop().sock_recv(receiver, PACKET_BYTES_MAX)

    async def _exchange(self, packet: bytes, protocol: int, source: str, target: str) -> None:
        with socket.socket(rtnetlink.family_of(source), socket.SOCK_RAW, protocol) as receiver:
            receiver.setblocking(False)
            receiver.bind((source, 0))
            receiver.connect((target, 0))
            # Until now, the socket has received the packets of all addresses.
            with contextlib.suppress(BlockingIOError):
                while True:
                    receiver.recv(1)
            self._send(packet)
            loop = asyncio.get_running_loop()
            while True:
                answer = await loop.sock_recv(receiver, PACKET_BYTES_MAX)
                # ICMPv6 also carries neighbour discovery.
                if protocol != packets.ICMPV6 or answer[0] == packets.ICMPV6_ECHO_REPLY:
                    return

    def _send(self, packet: bytes) -> None:
        os.write(self._descriptor, packet)

    def _read(self) -> None:
        try:
            answer = packets.parse_segment(os.read(self._descriptor, PACKET_BYTES_MAX))
        except BlockingIOError:
            return
        except OSError:  # The device was deleted.
            self.close()
            return
        if answer and (flags := self._waiting.get(answer[0])) and not flags.done():
            flags.set_result(answer[1])


def _random_port() -> int:
    return 0x8000 | secrets.randbits(15)


def _create() -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    try:
        fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), _IFF_TUN_NO_PI))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _configure(router_address: str, client: str) -> None:
    # The kernel would otherwise drop an arriving packet whose source is one of its own addresses.
    for name, value in (("accept_local", "1"), ("rp_filter", sysctls.RP_FILTER_LOOSE)):
        (sysctls.ROOT / f"net/ipv4/conf/{DEVICE}/{name}").write_text(value)
    with rtnetlink.connect() as netlink:
        index = netlink.link_index(DEVICE)
        netlink.bring_up(index)
        address = rtnetlink.LinkAddress(index, router_address, 128 if is_ipv6(client) else 32)
        with contextlib.suppress(FileExistsError):
            netlink.add_address(address, rtnetlink.SCOPE_HOST, is_deprecated=is_ipv6(client))
        route = rtnetlink.RouteEntry(host_route(client), _RTPROT_KERNEL, link_index=index)
        with contextlib.suppress(FileExistsError):
            netlink.add_route(route, replace=False, on_link=False)
