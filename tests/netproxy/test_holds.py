"""Test which connections wait while a service is being replaced, and for how long."""

from __future__ import annotations

import pytest

from holdfast.api.objects.connection_holds import HELD_SINCE, LIMIT_S
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.forwarding import ConnectionHold, Forwarding, ports_of
from tests.netproxy.builders import (
    SITE,
    being_replaced,
    endpoints,
    of_application,
    service,
    stable_service,
)
from tests.netproxy.iptables.examples import POD, applied, trace_packet
from tests.support.packet_trace import Packet, PacketAction

ADDRESS, OLD = "10.96.1.9", "10.244.1.2"


def held_state() -> ProxyState:
    state = ProxyState(DnsZone("cluster.local", (SITE.service_cidr,), SITE.dns_address))
    state.put(SERVICES, of_application(stable_service("db", ADDRESS)))
    assert state.put(ENDPOINT_SLICES, being_replaced(endpoints("db", OLD)))
    state.expire_holds(100)
    return state


def test_a_hold_ends_by_the_clock_of_the_host_and_only_a_new_mark_begins_another() -> None:
    state = held_state()
    state.put(ENDPOINT_SLICES, being_replaced(endpoints("db")))
    state.expire_holds(110)
    state.mark_applied(state.unapplied())
    assert (state.ports[0].hold, state.hold_remaining_s(110)) == (ConnectionHold.HOLDING, 20)
    state.expire_holds(100 + LIMIT_S)
    assert [*state.unapplied()] == [("default", "db")]
    state.put(ENDPOINT_SLICES, being_replaced(endpoints("db", OLD)))
    assert (state.ports[0].hold, state.hold_remaining_s(200)) == (ConnectionHold.OFF, None)
    state.put(ENDPOINT_SLICES, being_replaced(endpoints("db", OLD), since_ms=2))
    assert state.ports[0].hold is ConnectionHold.HOLDING


def test_a_ready_endpoint_of_any_slice_ends_a_hold() -> None:
    state = held_state()
    state.put(ENDPOINT_SLICES, endpoints("db", "10.244.1.3", suffix="2"))
    assert state.ports[0].hold is ConnectionHold.ARMED


@pytest.mark.parametrize("mark", ["", "soon", "-1", "9" * 5000])
def test_an_invalid_mark_holds_nothing(mark: str) -> None:
    state, item = held_state(), endpoints("db")
    item.metadata.annotations[HELD_SINCE] = mark
    state.put(ENDPOINT_SLICES, item)
    assert (state.ports[0].hold, state.hold_remaining_s(100)) == (ConnectionHold.OFF, None)


def test_other_services_and_protocols_are_forwarded_as_in_kubernetes() -> None:
    udp = of_application(service("db", ADDRESS, protocol="UDP"))
    for message, protocol in ((service("db", ADDRESS), "TCP"), (udp, "UDP")):
        slices = [being_replaced(endpoints("db", OLD, protocol=protocol))]
        (port,) = ports_of(message, slices, is_held=True)
        assert (port.hold, port.targets) == (ConnectionHold.OFF, ((OLD, 8080),))


async def test_a_stable_address_drops_only_tcp() -> None:
    rules = await applied(Forwarding(SITE, held_state().ports))
    (tcp,), (udp,) = (
        trace_packet(rules, Packet(POD, ADDRESS, name, 53)) for name in ("tcp", "udp")
    )
    assert (tcp.action, udp.destination) == (PacketAction.DROPPED, (OLD, 53))
