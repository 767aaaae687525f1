"""Ask many nodes for their usage history at once, and name those that did not answer."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.api.rpc.v1.usage_history_pb2 import NodeHistoryReply, NodeHistoryRequest
from holdfast.control.sessions.streams import StreamBroker
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait
from holdfast.system.text import phrases

CONCURRENCY_MAX = 32
NODE_TIMEOUT_S = 8.0
DEADLINE_S = 20.0
"""The time for all nodes together."""
REPLY_BYTES_MAX = 4 << 20
NAMED_NODES_MAX = 5
"""The most nodes that one warning names."""
_NO_ANSWER = "the agent did not answer in time"

AskNode = Callable[[str, NodeHistoryRequest], Awaitable[NodeHistoryReply]]
"""Returns a node's reply. Raises ApiError."""


async def ask_by_ticket(
    streams: StreamBroker, node: str, request: NodeHistoryRequest
) -> NodeHistoryReply:
    """Return a node's reply, from a stream that it dials. Raises ApiError."""
    stream = await streams.open(node, Ticket(usage_history=request))
    try:
        if (data := await stream.read_reply(REPLY_BYTES_MAX)) is not None:
            return NodeHistoryReply.FromString(data)
    except DecodeError:
        pass  # Reported below.
    finally:
        stream.finish()
    raise ApiError(Reason.INTERNAL, "the reply is malformed or too large")


async def ask_nodes(
    ask: AskNode,
    requests: Mapping[str, NodeHistoryRequest],
    on_reply: Callable[[str, NodeHistoryReply], Awaitable[None]],
    clock: Callable[[], float],
) -> list[str]:
    """Send each node its request, and return warnings about the nodes without a usable reply."""
    problems = dict.fromkeys(requests, _NO_ANSWER)
    waiting = iter(requests.items())

    async def work() -> None:
        for node, request in waiting:
            request.now = clock()
            try:
                async with concurrency.timeout(NODE_TIMEOUT_S):
                    reply = await ask(node, request)
            except TimeoutError:
                continue
            except ApiError as error:
                problems[node] = _PROBLEMS.get(error.reason, "the agent's reply is unusable")
                continue
            if reply.disabled:
                problems[node] = "the agent runs with --no-usage-history"
            else:
                del problems[node]
                await on_reply(node, reply)

    workers = [asyncio.create_task(work()) for _ in range(min(len(requests), CONCURRENCY_MAX))]
    try:
        async with concurrency.timeout(DEADLINE_S):
            await asyncio.gather(*workers)
    except TimeoutError:
        pass
    finally:
        await cancel_and_wait(*workers)
    return _warnings(problems)


_PROBLEMS = {
    Reason.UNAVAILABLE: "the agent is not connected",
    Reason.TIMEOUT: _NO_ANSWER,
    Reason.TOO_MANY_REQUESTS: "too many streams are being opened",
}


def _warnings(problems: Mapping[str, str]) -> list[str]:
    nodes_by_problem: dict[str, list[str]] = {}
    for node, problem in sorted(problems.items()):
        nodes_by_problem.setdefault(problem, []).append(node)
    warnings = []
    for problem, nodes in nodes_by_problem.items():
        names = phrases.join_first([f'"{node}"' for node in nodes], NAMED_NODES_MAX)
        warnings.append(f"no data from node{'s' if len(nodes) > 1 else ''} {names}: {problem}")
    return warnings
