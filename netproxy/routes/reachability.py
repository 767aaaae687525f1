"""Decide which peers to probe, which to report as unreachable, and which get the tunnel on request.

Probes run in rounds. A round covers the next few peers in turn, and a limited number of suspects:
peers that missed their last probe or have sent a path notice. Its size therefore does not grow with
the cluster. A peer is reported after `MISSES_MAX` misses in a row, and one answer clears it.

After a miss, a node sends the peer a *path notice* that says whether it sees the peer as off-link.
That is how two nodes with different netmasks agree on the tunnel. Notices are not authenticated, so
one takes effect only while the receiver's own probes fail too: it never changes a path that works.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping

from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.netproxy.routes.paths import TUNNEL_PORT, PeerPath, PodPath

PEERS_PER_ROUND = 16
SUSPECTS_PER_ROUND = 16
MISSES_MAX = 8
NAMES_SHOWN_MAX = 3
_NAMES_CHARACTERS_MAX = 120

_DIRECT_ADVICE = (
    "if the network drops packets with pod addresses, "
    f"force the vxlan tunnel with the node label {TUNNEL_LABEL}=always"
)
_TUNNEL_ADVICE = f"check that no firewall blocks UDP port {TUNNEL_PORT} between the nodes"


class PodReachability:
    """What the node `node_name` has learned from probes and path notices."""

    def __init__(self, node_name: str) -> None:
        self.requested: frozenset[str] = frozenset()
        """The peers that get the tunnel only because they asked for it."""
        self._peers: Mapping[str, PeerPath] = {}
        self._names_to_probe: list[str] = []
        self._names_by_address: dict[str, str] = {}
        # Each node starts after its own name, so that the nodes do not all probe the same peers.
        self._last_probed = node_name
        self._misses: dict[str, int] = {}  # Each suspect's misses in a row, oldest suspect first.

    def set_peers(self, peers: Mapping[str, PeerPath]) -> None:
        """Take over the paths of a new plan. A peer whose path changed starts without misses."""
        self._misses = {
            name: count
            for name, count in self._misses.items()
            if peers.get(name) == self._peers[name]
        }
        self._peers = peers
        self._names_to_probe = [name for name, path in peers.items() if path.probes]
        self._names_by_address = {peers[name].address: name for name in self._names_to_probe}
        self.requested = frozenset(
            name
            for name in self.requested
            if name in peers and peers[name].kind is PodPath.REQUESTED
        )

    def next_round(self) -> dict[str, PeerPath]:
        """Return the peers to probe now."""
        start, count = (
            bisect_right(self._names_to_probe, self._last_probed),
            len(self._names_to_probe),
        )
        names = [
            self._names_to_probe[(start + step) % count]
            for step in range(min(count, PEERS_PER_ROUND))
        ]
        if names:
            self._last_probed = names[-1]
        # The nodes of a cluster that is cut off must not crowd out the suspects in this one.
        suspects = sorted(self._misses, key=lambda name: self._peers[name].federated)
        names += suspects[:SUSPECTS_PER_ROUND]
        return {name: self._peers[name] for name in names}

    def record(self, name: str, path: PeerPath, answered: bool) -> None:
        """Record the result of a probe along `path`, unless the path has changed since."""
        if self._peers.get(name) != path:
            return
        if answered:
            self._misses.pop(name, None)
        else:
            self._misses[name] = self._misses.get(name, 0) + 1

    def receive_notice(self, sender: str, off_link: bool) -> None:
        """Handle a path notice from the address `sender`. This may change `requested`."""
        name = self._names_by_address.get(sender)
        if name is None or not self._misses.setdefault(name, 0):
            # Unless it is unknown, the sender is now a suspect, so the next round probes it. It
            # repeats its notice after each miss.
            return
        if not off_link:
            self.requested -= {name}
        elif self._peers[name].kind is PodPath.DIRECT:
            self.requested |= {name}

    def problems(self, *, federated: bool = False) -> list[str]:
        """Return a message for the unreachable direct peers, and one for the tunnelled ones.

        They cover the peers in this cluster, or with `federated` those in other clusters.
        """
        unreachable = sorted(
            name
            for name, count in self._misses.items()
            if count >= MISSES_MAX and self._peers[name].federated == federated
        )
        direct = [name for name in unreachable if not self._peers[name].tunnel]
        tunnelled = [name for name in unreachable if self._peers[name].tunnel]
        return [
            f"cannot reach the pods of {_format_names(names)} {how}: {advice}"
            for names, how, advice in (
                (direct, "directly", _DIRECT_ADVICE),
                (tunnelled, "through the vxlan tunnel", _TUNNEL_ADVICE),
            )
            if names
        ]


def _format_names(names: list[str]) -> str:
    """Name the first few nodes. Long names leave room for fewer, so that the advice is not cut."""
    shown = names[:NAMES_SHOWN_MAX]
    while len(shown) > 1 and len(", ".join(shown)) > _NAMES_CHARACTERS_MAX:
        shown.pop()
    return ", ".join(shown) + (" and other nodes" if len(names) > len(shown) else "")
