"""The network of a set of test machines: one bridge, or two with a router between them.

Each machine's namespace is connected to one bridge, and the bridges' own namespace is the router.
A cut is a rule that drops the traffic from one machine to another. `Lan` stores nothing, because
names and addresses are derived from the set's directory.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

from tests.machines.bridges import Bridge
from tests.machines.namespaces import NAMES, Namespace, command

NETWORKS_MAX = 2

_ROUTED_CUTS = """
table ip cuts {
    set pairs { type ipv4_addr . ipv4_addr; }
    chain forward {
        type filter hook forward priority 0
        iifname . oifname { "lan" . "lan2", "lan2" . "lan" } ip saddr . ip daddr @pairs drop
    }
}
"""
"""Rules that cut traffic between the subnets, where the cuts on a single bridge do not apply."""


class Lan:
    """The network of the set in `directory`, which must be absolute, with `networks` subnets.

    A copy of a set has its own names, but the addresses of the set in the directory `origin`.
    """

    def __init__(self, directory: Path, networks: int = 1, origin: Path | None = None) -> None:
        self.name = f"hfm-{hashlib.sha256(bytes(directory)).hexdigest()[:8]}"
        digest = hashlib.sha256(bytes(origin or directory)).digest()
        self._home = Namespace(self.name, "lan")
        self._bridge = Bridge(self._home, "lan")
        # The bridges by the first three bytes of their addresses.
        self._subnets = {f"10.{160 + digest[0] % 64}.{digest[1]}": self._bridge}
        if networks > 1:
            self._subnets[f"10.{224 + digest[0] % 16}.{digest[1]}"] = Bridge(self._home, "lan2")

    def address(self, index: int) -> str:
        """Return the address of the machine with this zero-based index. The subnets alternate."""
        return f"{list(self._subnets)[index % len(self._subnets)]}.{10 + index}"

    @property
    def own_address(self) -> str:
        """Return the address at which the machines reach the bridge's namespace."""
        return f"{next(iter(self._subnets))}.1"

    def namespace(self, machine: str) -> Namespace:
        """Return the network namespace of a machine."""
        return Namespace(self.name, machine)

    @property
    def entering(self) -> list[str]:
        """Return the command prefix that runs a program in the bridge's namespace."""
        return self._home.entering

    def make(self) -> None:
        """Create the bridges, and route between them."""
        self._home.make()
        for subnet, bridge in self._subnets.items():
            bridge.make(f"{subnet}.1/24")
        if len(self._subnets) > 1:
            self._home.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
            self._nft(_ROUTED_CUTS)

    def plug(self, machine: str, address: str) -> None:
        """Create a machine's network namespace, with eth0 connected to its subnet's bridge."""
        namespace = self.namespace(machine)
        namespace.make()
        own_subnet = address.rpartition(".")[0]
        self._subnets[own_subnet].plug(namespace, f"{address}/24")
        for other in self._subnets.keys() - {own_subnet}:
            namespace.ip("route", "add", f"{other}.0/24", "via", f"{own_subnet}.1")

    def unplug(self, machine: str) -> None:
        """Disconnect a machine abruptly, and keep its namespace."""
        self._bridge.unplug(self.namespace(machine))

    def forget(self, machine: str) -> None:
        """Remove a machine's namespace. Its processes must have exited."""
        if self.namespace(machine).path.exists():
            self.namespace(machine).remove()

    def cut(self, sender: str, receiver: str) -> None:
        """Drop traffic from `sender` to `receiver` within a subnet, but not the reverse."""
        self._bridge.cut(self.namespace(sender), self.namespace(receiver))

    def cut_routed(self, source: str, destination: str) -> None:
        """Drop traffic from one address to another if they are in different subnets."""
        if len(self._subnets) > 1:
            self._nft(f"add element ip cuts pairs {{ {source} . {destination} }}")

    def heal(self) -> None:
        """Remove all cuts."""
        self._bridge.heal()
        if len(self._subnets) > 1:
            self._nft("flush set ip cuts pairs")

    def _nft(self, rules: str) -> None:
        command(*self.entering, "nft", "-f", "-", stdin=rules)

    def remove(self) -> None:
        """Remove the bridges and any remaining namespaces of machines."""
        for path in sorted(NAMES.glob(f"{self.name}-*")):
            self.namespace(path.name.removeprefix(f"{self.name}-")).remove()
