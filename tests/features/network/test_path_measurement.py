"""Test a measurement from the proxies' sockets, through agents and leader, to the output."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.api.rpc.v1.network_paths_pb2 import NodePaths
from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkReply, MeasureNetworkRequest
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.cli.features.network import measurements
from holdfast.control.features.network.measurement import NODES_MAX, NetworkMeasurer
from holdfast.control.sessions.streams import DialBackStream
from holdfast.node.features.network.setup import relay_query
from tests.features.network.world import PUBLIC, NetworkWorld, two_nodes
from tests.support.world import ADMIN

GOOD = {"path": "wireguard", "reachable": True, "sent": 20, "received": 20, "mtu": 1420}
DEAF = {"sent": 20, "blocked": {"port": 51871, "inbound": True}}
MUTE = {"sent": 20, "blocked": {"port": 51871}}
RELAYED = GOOD | DEAF | {"relay": "c"}
STOPPED, GONE = "stopped", "gone"


@pytest.fixture(autouse=True)
def _short_socket_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


async def measure(world: NetworkWorld, *nodes: str, **answers: object) -> MeasureNetworkReply:
    """Measure with proxies on a and b, each of which answers with a path to the other or bytes."""

    async def respond(
        node: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        await reader.read()
        if isinstance(answer := answers[node], dict):
            path = answer | {"peer": "b" if node == "a" else "a"}
            answer = NodePaths(node=node, paths=[path]).SerializeToString()
        with closing(writer):
            writer.write(answer)

    async def open_stream(node: str, ticket: Ticket) -> DialBackStream:
        if answers[node] == GONE:
            raise ApiError(Reason.UNAVAILABLE, "not connected")
        frames: asyncio.Queue[Frame] = asyncio.Queue()
        await relay_query(Path(node), ticket, SimpleNamespace(write=frames.put))
        return DialBackStream(node, SimpleNamespace(read=frames.get))

    async with AsyncExitStack() as stack:
        for node in (node for node, answer in answers.items() if answer != STOPPED):
            server = await asyncio.start_unix_server(partial(respond, node), node)
            await stack.enter_async_context(server)
        measurer = NetworkMeasurer(world.cache, SimpleNamespace(open=open_stream))
        return await measurer.measure(MeasureNetworkRequest(nodes=nodes), ADMIN)


@pytest.mark.parametrize(
    ("a", "b", "behind_nat", "status", "end"),
    [
        (GOOD, GOOD, "", "ok", "passes for 1 pair of nodes"),
        (GOOD | {"received": 0}, STOPPED, "", "ok", "passes for 1 pair of nodes"),
        (
            GOOD | {"received": 15},
            GOOD,
            "",
            "warning",
            "25% of the probes between a and b were lost",
        ),
        (MUTE, DEAF, "", "failure", "UDP port 51871 is blocked from a to b"),
        (DEAF, MUTE, "", "failure", "UDP port 51871 is blocked from b to a"),
        (DEAF, DEAF, "", "failure", "blocked in both directions between a and b"),
        (DEAF, DEAF, "b", "failure", "blocked from b to a"),
        (DEAF, b"", "", "failure", "from b to a, and perhaps in the other direction"),
        (MUTE | {"blocked": {}}, b"", "", "failure", "pod addresses is blocked from a to b"),
        (DEAF, {"sent": 20, "reason": "it has no key"}, "", "failure", "on b, it has no key"),
        (DEAF, STOPPED, "", "failure", "netproxy is stopped on b"),
        (DEAF, GONE, "", "skipped", "no pair of nodes to measure"),
        ({"reason": "it is old"}, b"", "", "skipped", "was not probed: it is old"),
        (RELAYED, RELAYED, "ab", "ok", "passes for 1 pair of nodes"),
        (RELAYED, RELAYED, "a", "warning", "blocked from a to b"),
    ],
)
async def test_both_ends_give_one_result(
    a: dict, b: object, behind_nat: str, status: str, end: str
) -> None:
    world = await two_nodes()
    for name in behind_nat:
        await world.annotate(name, {NAT_ADDRESS: PUBLIC})
    (result,) = measurements.check_pairs(await measure(world, "a", a=a, b=b))
    assert (result.status, result.message[-len(end) :]) == (status, end)


@pytest.mark.parametrize(
    "answer",
    [b"\xff", NodePaths(node="a").SerializeToString(), bytes(1 << 19)],
    ids=["malformed", "of another node", "too large"],
)
async def test_nodes_that_cannot_measure_are_named(answer: bytes) -> None:
    world = await two_nodes()
    await world.join("c", is_hollow=True)
    reply = await measure(world, a=GOOD | {"delay_us": 1500}, b=answer)
    assert [result.message for result in measurements.check_coverage(reply)] == [
        "not measured from b: netproxy gave no usable answer in time",
        "not measured from c: the node is simulated, or does not use netproxy",
    ]
    assert " ".join(measurements.format_paths(reply)[1].split()) == "a b wireguard 1420 1.5ms 0%"
    assert measurements.to_json(reply)["paths"][0]["delayMs"] == 1.5


async def test_a_large_cluster_asks_the_nodes_that_can_measure() -> None:
    world = await two_nodes()
    for number in range(NODES_MAX):
        await world.join(str(number), is_hollow=True)
    reply = await measure(world, a=GOOD, b=GOOD)
    assert (len(reply.results), reply.omitted) == (2, 2)
