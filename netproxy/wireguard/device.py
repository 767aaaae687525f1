"""Create and configure the WireGuard device, with the kernel's module or else with wireguard-go.

wireguard-go runs detached, so that it outlives a restart of netproxy, and exits when its device is
deleted. Its tun device is persistent: if it dies, the routes stay and lead nowhere.

Ubuntu's AppArmor profile lets `wg` open no file or socket outside /etc/wireguard. So `wg`
configures only the kernel's device, and gets only pipes, which AppArmor does not mediate. All
functions raise OSError.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import fcntl
import functools
import os
import socket
import struct
import subprocess
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from holdfast.api.objects.node_network import WIREGUARD_DEVICE_PREFIX, WIREGUARD_PORT
from holdfast.netproxy.routes import kernel, rtnetlink, sysctls, tunnel
from holdfast.netproxy.routes.desired import is_ipv6, router_address
from holdfast.netproxy.routes.paths import IPV6_MTU_MIN
from holdfast.netproxy.routes.rtnetlink import LinkAddress, RouteEntry, RouteSocket
from holdfast.netproxy.wireguard import receive_buffers, userspace
from holdfast.netproxy.wireguard.links import DevicePeer
from holdfast.netproxy.wireguard.peers import LINK_RANGE, link_address, link_id
from holdfast.netproxy.wireguard.rules import MARK_BIT
from holdfast.system.packages import installed_programs, outside_programs
from holdfast.system.packages.outside_programs import InstalledProgram
from holdfast.system.process import subprocesses

COMMAND_S = 10.0
ROUTING_TABLE = kernel.PROTOCOL
"""The table for marked packets, and the priority of the rule that selects it."""
_PEERS_PER_COMMAND = 200
_SOCKETS = Path("/run/wireguard")
_TUNSETIFF, _TUNSETPERSIST, _IFF_TUN = 0x400454CA, 0x400454CB, 0x1


class DeviceState(NamedTuple):
    """What `wg show` reports."""

    public_key: str
    port: int
    peers: dict[str, DevicePeer]


def name_for(directory: Path) -> str:
    """Return the device's name for a node's directory.

    wireguard-go names its socket after the device, so the nodes on one host need different names.
    """
    return WIREGUARD_DEVICE_PREFIX + sha256(os.fsencode(directory.resolve())).hexdigest()[:4]


def implementation(name: str) -> str:
    """Return "wireguard-go" or "kernel" for an existing device."""
    return "wireguard-go" if _socket_of(name).exists() else "kernel"


async def wg(*arguments: str, stdin: str = "") -> str:
    """Run `wg` and return its output. Pass private keys only as `stdin`."""
    return await asyncio.to_thread(_wg, arguments, stdin)


def _wg(arguments: tuple[str, ...], stdin: str) -> str:
    program = installed_programs.find(outside_programs.WG)
    if program.problem:
        raise OSError(program.error)
    try:
        # A subprocess of uvloop would get Unix sockets instead of pipes.
        result = subprocesses.run((program.path, *arguments), stdin=stdin, timeout_s=COMMAND_S)
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"wg {arguments[0]} did not finish in {COMMAND_S:.0f} s") from None
    if result.returncode:
        raise OSError(f"wg {arguments[0]} failed: {result.stderr.strip()}")
    return result.stdout.strip()


@functools.lru_cache(maxsize=1)
def _public_key(private_key: str) -> str:
    return _wg(("pubkey",), private_key) if private_key else ""


async def read(name: str) -> DeviceState:
    """Return the device's state. This fails if it is missing, or its wireguard-go has died."""
    if _socket_of(name).exists():
        private_key, port, peers = await userspace.read(_socket_of(name))
        return DeviceState(await asyncio.to_thread(_public_key, private_key), port, peers)
    return parse_dump(await wg("show", name, "dump"))


def parse_dump(dump: str) -> DeviceState:
    """Parse the output of `wg show DEVICE dump`."""
    dump = dump.replace("(none)", "")
    (_, public_key, port, *_), *rows = (line.split("\t") for line in dump.splitlines())
    peers = {
        key: DevicePeer(
            frozenset(filter(None, allowed.split(","))),
            endpoint,
            0 if keepalive == "off" else int(keepalive),
            int(received),
        )
        for key, _, endpoint, allowed, _, received, _, keepalive, *_ in rows
    }
    return DeviceState(public_key, int(port), peers)


async def set_key(name: str, private_key: str) -> None:
    """Replace the private key, which ends all sessions."""
    if _socket_of(name).exists():
        await userspace.set_key(_socket_of(name), private_key)
    else:
        await wg("set", name, "private-key", "/dev/stdin", stdin=private_key)


async def listen(name: str) -> None:
    """Bind the device to WireGuard's port."""
    try:
        if _socket_of(name).exists():
            await userspace.listen(_socket_of(name), WIREGUARD_PORT)
        else:
            await wg("set", name, "listen-port", str(WIREGUARD_PORT))
    except OSError as error:
        raise OSError(f"cannot listen on UDP port {WIREGUARD_PORT}: {error}") from None


async def enlarge_buffers(name: str) -> None:
    """Enlarge wireguard-go's receive buffers. It opens new sockets whenever its device comes up."""
    if _socket_of(name).exists():
        await asyncio.to_thread(receive_buffers.enlarge, _socket_of(name))


async def change_peers(name: str, changes: Mapping[str, DevicePeer | None]) -> None:
    """Add, change or remove peers, in the order given."""
    if _socket_of(name).exists():
        await userspace.change_peers(_socket_of(name), changes.items())
        return
    clauses = [_peer_clause(key, peer) for key, peer in changes.items()]
    for start in range(0, len(clauses), _PEERS_PER_COMMAND):
        batch = clauses[start : start + _PEERS_PER_COMMAND]
        await wg("set", name, *(word for clause in batch for word in clause))


def _peer_clause(key: str, peer: DevicePeer | None) -> list[str]:
    if peer is None:
        return ["peer", key, "remove"]
    words = ["peer", key, "allowed-ips", ",".join(sorted(peer.allowed))]
    words += ["persistent-keepalive", str(peer.keepalive_s)]
    return words + (["endpoint", peer.endpoint] if peer.endpoint else [])


async def create(name: str) -> None:
    """Create the device, or start a new wireguard-go for an existing tun device."""
    await asyncio.to_thread(_create, name)


def _create(name: str) -> None:
    with rtnetlink.connect() as netlink:
        if not netlink.link_index(name):
            _delete_devices(netlink)  # The node's directory may have moved.
            try:
                netlink.add_link(name, "wireguard")
            except OSError as error:
                if error.errno != errno.EOPNOTSUPP:
                    raise
            else:
                _socket_of(name).unlink(missing_ok=True)  # A killed wireguard-go leaves it behind.
                return
    failure = "the kernel has no WireGuard, and a tun device cannot be created"
    with kernel.failing_with(failure), Path("/dev/net/tun").open("r+b", buffering=0) as tun:
        fcntl.ioctl(tun, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TUN))
        fcntl.ioctl(tun, _TUNSETPERSIST, 1)
    _socket_of(name).unlink(missing_ok=True)
    _start_wireguard_go(name)


def _start_wireguard_go(name: str) -> None:
    try:
        result = subprocess.run(
            (outside_programs.WIREGUARD_GO.name, name),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={"PATH": os.pathsep.join(os.get_exec_path())},
            cwd="/",
            start_new_session=True,
            timeout=COMMAND_S,
            check=False,
        )
    except FileNotFoundError:
        raise OSError(InstalledProgram(outside_programs.WIREGUARD_GO).error) from None
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"wireguard-go did not start in {COMMAND_S:.0f} s") from None
    if result.returncode:
        last_line = result.stdout.decode(errors="replace").strip().rpartition("\n")[2]
        raise OSError(f"wireguard-go did not start: {last_line}")


async def configure(name: str, pod_ranges: tuple[str, ...], mtu: int, hosts_mtu: int) -> None:
    """Sync the device's MTU and addresses, and the route and rule for marked packets."""
    await asyncio.to_thread(_configure, name, pod_ranges, mtu, hosts_mtu)


def _configure(name: str, pod_ranges: tuple[str, ...], mtu: int, hosts_mtu: int) -> None:
    # WireGuard checks sources itself, and a peer's InternalIP has its ordinary route elsewhere.
    (sysctls.ROOT / sysctls.rp_filter_of(name)).write_text(sysctls.RP_FILTER_LOOSE)
    with rtnetlink.connect() as netlink:
        index = netlink.link_index(name)
        netlink.bring_up(index, mtu)
        routers = frozenset(map(router_address, pod_ranges))
        tunnel.sync_addresses(netlink, index, routers, rtnetlink.SCOPE_UNIVERSE)
        wanted = {
            LinkAddress(index, link_address(link_id(pod_ranges), slot), LINK_RANGE.prefixlen, name)
            for slot in (0, 1)
        }
        own = [entry for entry in netlink.addresses() if entry.link_index == index]
        existing = [entry for entry in own if entry.prefix_length == LINK_RANGE.prefixlen]
        for entry in reversed(existing):  # Deleting the first would delete the second with it.
            if entry not in wanted:
                netlink.delete_address(entry)
        for entry in sorted(wanted.difference(existing)):
            netlink.add_address(entry, rtnetlink.SCOPE_LINK)
        for cidr in pod_ranges:
            everything, mtu_min = ("::/0", IPV6_MTU_MIN) if is_ipv6(cidr) else ("0.0.0.0/0", 0)
            route = RouteEntry(everything, kernel.PROTOCOL, link_index=index, table=ROUTING_TABLE)
            netlink.add_route(route, replace=True, on_link=False, mtu=max(hosts_mtu, mtu_min))
            with contextlib.suppress(FileExistsError):
                netlink.add_mark_rule(rtnetlink.family_of(cidr), MARK_BIT, ROUTING_TABLE)


def existing_names() -> list[str]:
    """Return the names of Holdfast's WireGuard devices in this network namespace."""
    return [name for _, name in socket.if_nameindex() if name.startswith(WIREGUARD_DEVICE_PREFIX)]


async def remove() -> None:
    """Remove the device with its routes and rules, if it exists."""
    await asyncio.to_thread(_remove)


def _remove() -> None:
    with rtnetlink.connect() as netlink:
        for family in rtnetlink.FAMILIES:
            with contextlib.suppress(OSError):  # There is no such rule, or no such family.
                netlink.delete_mark_rule(family, MARK_BIT, ROUTING_TABLE)
        _delete_devices(netlink)


def _delete_devices(netlink: RouteSocket) -> None:
    for name in existing_names():
        netlink.delete_link(netlink.link_index(name))
        _socket_of(name).unlink(missing_ok=True)


def _socket_of(name: str) -> Path:
    return _SOCKETS / f"{name}.sock"
