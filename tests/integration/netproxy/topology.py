"""A test network of two nodes, three pods and an external client, each in a network namespace.

    client ─┐            ┌─ pod a 10.244.1.2
    node 1 ─┼─ lan       ├─ pod b 10.244.1.3     (bridge of node 1)
    node 2 ─┘            └─ pod c 10.244.2.2     (bridge of node 2)

All servers and clients run on the test's own event loop.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager

from tests.machines.bridges import Bridge
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace

NODES = {"n1": "10.99.0.1", "n2": "10.99.0.2"}
CLIENT = "10.99.0.9"
PODS = {"a": ("n1", "10.244.1.2"), "b": ("n1", "10.244.1.3"), "c": ("n2", "10.244.2.2")}
IPV6_CLIENT = "fd99::9"
IPV6_PODS = ("fd44:0:0:1::2", "fd44:0:0:1::3", "fd44:0:0:2::2")
ANSWER_S = 20.0
"""The timeout for connecting to a server and reading its answer."""

Topology = dict[str, Namespace]
"""The namespaces by name: n1, n2, client, a, b, c and lan."""


@contextmanager
def create_topology() -> Iterator[Topology]:
    """Create the network, and remove it afterwards."""
    with claim() as directory:
        names = ("lan", *NODES, "client", *PODS)
        places = {name: Namespace(directory.name, name) for name in names}
        for namespace in places.values():
            namespace.make()
        lan = Bridge(places["lan"], "lan0")
        lan.make()
        lan.plug(places["client"], f"{CLIENT}/24")
        for node, address in NODES.items():
            lan.plug(places[node], f"{address}/24")
            _connect_pods(places, node)
        yield places


def _connect_pods(places: Topology, node: str) -> None:
    """Create a node's bridge and connect its pods."""
    gateway = f"10.244.{node[1:]}.1"
    bridge = Bridge(places[node], "pods")
    bridge.make(f"{gateway}/24")
    for pod, (home, address) in PODS.items():
        if home == node:
            bridge.plug(places[pod], f"{address}/24")
            places[pod].ip("route", "add", "default", "via", gateway)


def add_ipv6(lab: Topology) -> None:
    """Give all namespaces IPv6 addresses too. Node N gets fd99::N."""

    def add(place: str, address: str, device: str = "eth0") -> None:
        lab[place].ip("address", "add", f"{address}/64", "dev", device, "nodad")
        # The kernel's own link-local address is not usable for the first seconds.
        lab[place].ip(
            "address", "add", f"fe80::{address.replace(':', '')[-4:]}/64", "dev", device, "nodad"
        )

    add("client", IPV6_CLIENT)
    for number in (1, 2):
        add(f"n{number}", f"fd99::{number}")
        add(f"n{number}", f"fd44:0:0:{number}::1", "pods")
    for pod, address in zip(PODS, IPV6_PODS, strict=True):
        add(pod, address)
        lab[pod].ip("route", "add", "::/0", "via", f"{address[:-1]}1")
    lab["n2"].run("sysctl", "-w", "net.ipv6.conf.all.forwarding=1")
    lab["n2"].ip("route", "add", "fd44:0:0:1::/64", "via", "fd99::1")


def stream_socket(namespace: Namespace, address: str) -> socket.socket:
    """Return a non-blocking TCP socket in a namespace, for the IP family of an address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    return namespace.call(lambda: socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))


async def serve(namespace: Namespace, port: int, address: str = "0.0.0.0") -> asyncio.Server:
    """Start a TCP server in the namespace.

    It sends the namespace's name (`place.place`) and the client's address, then closes the
    connection.
    """
    listening = stream_socket(namespace, address)
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listening.bind((address, port))

    async def greet(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        source = writer.get_extra_info("peername")[0]
        writer.write(f"{namespace.place} {source}".encode())
        await writer.drain()
        writer.close()

    return await asyncio.start_server(greet, sock=listening)


async def ask(
    place: Namespace, address: str, port: int, timeout_s: float = ANSWER_S
) -> tuple[str, str]:
    """Connect from a namespace. Return the server's name and the source address that it saw."""
    loop = asyncio.get_running_loop()
    with stream_socket(place, address) as connection:
        async with asyncio.timeout(timeout_s):
            await loop.sock_connect(connection, (address, port))
            text = (await loop.sock_recv(connection, 100)).decode()
    server, source = text.split()
    return server, source
