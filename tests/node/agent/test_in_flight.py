"""A terminating pod gets time for its requests only while it may have some."""

import pytest

from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.node.agent import in_flight
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime import podports
from holdfast.runtime.interface import InboundTraffic
from tests.node.machine.driver import pod

SNMP = "Tcp: ActiveOpens PassiveOpens\nTcp: 3 7\nUdp: InDatagrams\nUdp: 9\n"
LISTENER = "0: 00000000:1F90 00000000:0000 0A"
BUSY, SERVED = InboundTraffic(1, may_be_serving=True), InboundTraffic(2)


@pytest.mark.parametrize(
    ("tables", "may_be_serving"),
    [
        ({"tcp": [LISTENER]}, False),
        ({"tcp": [LISTENER, "1: 0200F40A:1F90 0300F40A:C000 01"]}, True),
        ({"tcp": [LISTENER, "1: 0200F40A:1F90 0300F40A:C000 03"]}, True),
        ({"tcp": [LISTENER, "1: 0200F40A:1F90 0300F40A:C000 06"]}, False),
        ({"tcp": [LISTENER, "1: 0200F40A:C000 0300F40A:1538 01"]}, False),
        ({"tcp6": [LISTENER, "1: 0200F40A:1F90 0300F40A:C000 08"]}, True),
        ({"tcp": ["1: 0200F40A:C000 0300F40A:1538 01"] * podports.SOCKETS_MAX}, True),
        ({"udp": ["0: 00000000:0035 00000000:0000 07"]}, True),
    ],
)
def test_only_connections_of_clients_count(tmp_path, tables, may_be_serving):
    (tmp_path / "snmp").write_text(SNMP)
    for name, rows in tables.items():
        (tmp_path / name).write_text("\n".join(["sl local_address rem_address st", *rows]))
    assert podports.inbound_traffic(tmp_path) == InboundTraffic(7, may_be_serving)


def test_a_network_that_cannot_be_read_may_be_serving(tmp_path):
    assert podports.inbound_traffic(tmp_path).may_be_serving


class ScriptedTraffic:
    def __init__(self, samples, unanswered=()):
        self.samples, self.unanswered = samples, [*unanswered]

    async def inbound_traffic(self, _sandbox_id):
        return self.samples.pop(0)

    async def has_unanswered_request(self, _sandbox_id, _within_s):
        return self.unanswered.pop(0)


async def leave(_uid):
    return True


@pytest.mark.parametrize("needed", [[InboundTraffic()], [SERVED, SERVED], [BUSY, SERVED, SERVED]])
async def test_the_wait_ends_with_the_first_quiet_interval(needed):
    runtime = ScriptedTraffic([*needed, BUSY])
    await in_flight.drain(runtime, PodMachine(pod(), 0.0), leave)
    assert runtime.samples == [BUSY]


async def test_a_pod_that_keeps_serving_is_stopped_in_the_end():
    runtime = ScriptedTraffic([BUSY] * 100)
    await in_flight.drain(runtime, PodMachine(pod(), 0.0), leave)
    assert 0 < len(runtime.samples) < 100


@pytest.mark.parametrize(("labels", "left"), [({COMPOSE_PROJECT: "shop"}, 1), ({}, 4)])
async def test_a_service_also_gets_the_time_to_answer(labels, left):
    runtime, message = ScriptedTraffic([BUSY] * 100, [True, True, False, True]), pod()
    message.metadata.labels.update(labels)
    await in_flight.drain(runtime, PodMachine(message, 0.0), leave)
    assert len(runtime.unanswered) == left
