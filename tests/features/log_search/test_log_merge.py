"""Test how the answers of nodes to a log search are merged."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.api.rpc.v1.sessions_pb2 import Frame
from holdfast.control.features.log_search.merge import LogMerge


class ScriptedNode:
    """A node's stream, which sends the batches and errors that the test has queued."""

    def __init__(self) -> None:
        self.script = asyncio.Queue()
        self.queries = []

    def send(self, *times_ns, caught_up=False):
        lines = [wire.LogLine(time_ns=time_ns, pod="p", container="c") for time_ns in times_ns]
        self.script.put_nowait(wire.NodeLogBatch(lines=lines, caught_up=caught_up))
        return self

    async def read(self):
        if isinstance(step := await self.script.get(), ApiError):
            raise step
        return Frame(data=step.SerializeToString(), end=True)

    def finish(self):
        pass


class ScriptedNodes(dict):
    def names(self):
        return list(self)

    def find_pod(self, _namespace, name):
        return ("a", 100.0) if name == "bound" else None

    async def open(self, node, ticket):
        if self[node] is None:
            raise ApiError(Reason.UNAVAILABLE, f'node "{node}" is not connected')
        self[node].queries.append(ticket.log_search)
        return self[node]


async def events(nodes, hold_s=600, **fields):
    query = wire.NodeLogSearch(request=wire.LogSearchRequest(**fields))
    async with contextlib.aclosing(LogMerge(nodes, query, 0, hold_s).replies()) as replies:
        async for reply in replies:
            for event in (*reply.warnings, *(line.time_ns for line in reply.lines)):
                yield event
            if reply.caught_up:
                yield "incomplete" if reply.incomplete else "caught up"


def interleaved():
    return ScriptedNodes(
        a=ScriptedNode().send(1, 4).send(5).send(9, caught_up=True),
        b=ScriptedNode().send(2).send(3, 6, 7, 8).send(caught_up=True),
        c=None,
    )


async def test_lines_are_merged_by_time_and_missing_nodes_are_named():
    received = [event async for event in events(interleaved())]
    assert received == ['node "c" is not connected', *range(1, 10), "incomplete"]


@pytest.mark.parametrize(
    ("node", "time_s", "is_named"), [("a", 200, False), ("b", 90, False), ("b", 200, True)]
)
async def test_a_node_that_speaks_for_another_nodes_pod_is_named(node, time_s, is_named):
    nodes = ScriptedNodes({node: ScriptedNode()})
    for caught_up in (False, True):
        line = wire.LogLine(time_ns=time_s * 10**9, pod="bound")
        nodes[node].script.put_nowait(wire.NodeLogBatch(lines=[line], caught_up=caught_up))
    warning = 'node "b" sent lines of pod "bound", which runs on node "a"'
    expected = [*[warning] * is_named, *[time_s * 10**9] * 2, "caught up"]
    assert [event async for event in events(nodes)] == expected


async def test_the_tail_is_that_of_all_nodes_together():
    received = [event async for event in events(interleaved(), tail_lines=3)]
    assert received[1:] == [7, 8, 9, "incomplete"]


async def test_a_silent_node_holds_up_the_others_only_for_a_while():
    nodes = ScriptedNodes(a=ScriptedNode().send(5, caught_up=True), b=ScriptedNode())
    async with contextlib.aclosing(events(nodes, hold_s=0.01)) as received:
        assert await anext(received) == 'node "b" is slow, so its lines may be out of order'
        assert await anext(received) == 5
        nodes["b"].send(1, caught_up=True)
        assert [event async for event in received] == [1, "caught up"]


async def test_a_slow_client_stops_the_reading():
    node = ScriptedNode()
    for time_ns in range(1, 101):
        node.send(time_ns)
    async with contextlib.aclosing(events(ScriptedNodes(a=node))) as received:
        assert await anext(received) == 1
        for _ in range(200):
            await asyncio.sleep(0)
        assert node.script.qsize() >= 95


async def test_following_resumes_a_broken_stream_and_asks_new_nodes():
    nodes = ScriptedNodes(a=ScriptedNode().send(1, caught_up=True).send(2))
    async with contextlib.aclosing(events(nodes, follow=True)) as received:
        assert [await anext(received) for _ in range(3)] == [1, "caught up", 2]
        nodes["a"].script.put_nowait(ApiError(Reason.UNAVAILABLE, "it broke"))
        nodes["b"] = ScriptedNode().send(4, caught_up=True)
        nodes["a"].send(3, caught_up=True)
        later = {await anext(received) for _ in range(3)}
        assert later == {'node "a" did not answer: it broke', 3, 4}
    assert dict(nodes["a"].queries[1].resume_after_ns) == {"p/c": 2}
