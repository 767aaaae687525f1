"""Test who may send to the tunnel's port, by tracing packets through the rules."""

from __future__ import annotations

import pytest

from holdfast.netproxy.forwarding import Forwarding, ProxySite
from holdfast.netproxy.iptables.backend import IptablesFilter
from holdfast.netproxy.routes.paths import TUNNEL_PORT
from tests.support.fake_iptables import FakeIptables
from tests.support.packet_trace import Packet, PacketAction, trace

OWN, PEER = "192.168.7.1", "192.168.8.3"


@pytest.mark.parametrize(
    ("peers", "source", "destination", "action"),
    [
        ((PEER,), PEER, OWN, PacketAction.DELIVERED),
        ((PEER,), "192.168.8.4", OWN, PacketAction.DROPPED),
        ((PEER,), "10.244.1.2", OWN, PacketAction.DROPPED),
        ((PEER,), "10.244.1.2", PEER, PacketAction.DROPPED),
        ((PEER,), "10.244.1.2", "10.244.3.2", PacketAction.DELIVERED),
        # Without peers, no route uses the tunnel, so its port is not filtered.
        ((), "192.168.8.4", OWN, PacketAction.DELIVERED),
        ((), "10.244.1.2", PEER, PacketAction.DELIVERED),
    ],
)
async def test_tunnel_port_is_restricted_to_peers_when_there_are_any(
    peers: tuple[str, ...], source: str, destination: str, action: PacketAction
) -> None:
    fake = FakeIptables()
    site = ProxySite("10.244.0.0/16", "10.96.0.0/16", "10.244.1.0/24", tunnel_peers=peers)
    await IptablesFilter(fake).apply(Forwarding(site, ()))
    packet = Packet(source, destination, "udp", TUNNEL_PORT)
    (outcome,) = trace(fake.tables, packet, made_here=False, addresses=[OWN])
    assert outcome.action is action
