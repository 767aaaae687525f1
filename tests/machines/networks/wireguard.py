"""A full mesh of WireGuard devices, configured with `wg` as an administrator would.

Like wg-quick, it uses the kernel's module if there is one, and otherwise wireguard-go.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace, command
from tests.support.waiting import until

PORT = 51820
SOCKETS = Path("/run/wireguard")


class MeshMember(NamedTuple):
    """One machine of a mesh."""

    namespace: Namespace
    endpoint: str
    """The address to which the others send encrypted packets."""
    allowed_ips: str
    """The range that the others send to it and accept from it."""


@contextlib.contextmanager
def mesh(directory: Path, members: Sequence[MeshMember], mtu: int) -> Iterator[list[str]]:
    """Yield the name of each member's device, which is up but has no address or route."""
    # All namespaces share the directory of control sockets, so the names must be unique.
    devices = [f"wg{directory.name[-8:]}{index}" for index in range(len(members))]
    keys = [command("wg", "genkey") for _ in members]
    peers = [
        f"[Peer]\nPublicKey = {command('wg', 'pubkey', stdin=key)}"
        f"Endpoint = {member.endpoint}:{PORT}\nAllowedIPs = {member.allowed_ips}\n"
        for member, key in zip(members, keys, strict=True)
    ]
    with contextlib.ExitStack() as stack:
        for member, device, key, own in zip(members, devices, keys, peers, strict=True):
            if member.namespace.attempt("ip", "link", "add", device, "type", "wireguard").stderr:
                # Linux shares the CPU between sessions, and Holdfast's daemon has its own too.
                argv = ("setsid", "wireguard-go", "--foreground", device)
                program = Program(member.namespace, argv, directory / f"{device}.log")
                program.start()
                stack.callback(program.stop)
                until((SOCKETS / f"{device}.sock").exists, f"wireguard-go serves {device}")
            config = f"[Interface]\nListenPort = {PORT}\nPrivateKey = {key}"
            config += "".join(peer for peer in peers if peer != own)
            command(*member.namespace.entering, "wg", "setconf", device, "/dev/stdin", stdin=config)
            member.namespace.ip("link", "set", device, "mtu", str(mtu), "up")
        yield devices
