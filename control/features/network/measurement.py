"""Asks the nodes to measure their paths, for `holdfast check network`.

One end of a path cannot tell in which direction packets are lost, so a second round asks the other
ends of the faulty paths.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.features.network.paths import MeasurementObstacle
from holdfast.api.identity import Identity
from holdfast.api.kinds.indexes import BROKEN_PATHS, NETWORK_REPORT
from holdfast.api.rpc.v1.network_paths_pb2 import NodePaths, PathQuery
from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkReply, MeasureNetworkRequest
from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.control.access.authorization import authorize
from holdfast.control.audit import recording
from holdfast.control.features.network.nodes import path_end
from holdfast.control.timeslice import Slices
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.sessions.streams import StreamBroker

NODES_MAX = 64
"""The most nodes in one round. They measure at the same time."""
PATHS_MAX = 128
REPLY_BYTES_MAX = 256 << 10
REQUESTS_MAX = 2
NODE_TIMEOUT_S = 20.0
_OBSTACLES = {
    Reason.UNAVAILABLE: MeasurementObstacle.DOWN,
    Reason.TIMEOUT: MeasurementObstacle.DOWN,
    Reason.NOT_BUILT: MeasurementObstacle.NO_PROXY,
    Reason.NOT_FOUND: MeasurementObstacle.PROXY_STOPPED,
}


class NetworkMeasurer:
    """Implements holdfast.api.rpc.v1.Network on the leader."""

    def __init__(self, cache: Cache, streams: StreamBroker) -> None:
        self._cache = cache
        self._streams = streams
        self._seats = asyncio.Semaphore(REQUESTS_MAX)

    async def measure(
        self, request: MeasureNetworkRequest, caller: Identity
    ) -> MeasureNetworkReply:
        """Return the nodes' measurements, and why any are missing. Raises ApiError."""
        recording.record_read("get", "nodes", "")
        authorize(caller, "get", "nodes", subresource="metrics", view=self._cache)
        if len(request.nodes) > NODES_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"name at most {NODES_MAX} nodes")
        for name in request.nodes:
            if self._cache.get("nodes", "", name) is None:
                raise not_found("nodes", name)
        if self._seats.locked():
            message = "the network is being measured for others: try again in a moment"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=2)
        async with self._seats:
            names = request.nodes or await self._by_urgency()
            reply = MeasureNetworkReply(omitted=len(names[NODES_MAX:]))
            await self._ask_all(dict.fromkeys(names[:NODES_MAX], ()), reply)
            asked, slices = set(reply.ends), Slices()
            other_ends: dict[str, list[str]] = {}
            for result in reply.results:
                await slices.pause()
                for path in result.paths:
                    if path.peer not in reply.ends:
                        reply.ends[path.peer].CopyFrom(path_end(self._cache, path.peer))
                    is_faulty = path.HasField("blocked") or not path.reachable
                    if is_faulty and path.peer not in asked and "/" not in path.peer:
                        other_ends.setdefault(path.peer, []).append(result.node)
            await self._ask_all(dict(islice(other_ends.items(), NODES_MAX)), reply)
        return reply

    async def _by_urgency(self) -> list[str]:
        """Return all nodes: first those with broken paths, and last those that cannot measure."""
        cache, slices, ranked = self._cache, Slices(), []
        suspects = {each.key.name for each in cache.by_index("nodes", NETWORK_REPORT, BROKEN_PATHS)}
        for entry in cache.list("nodes"):
            await slices.pause()
            name = entry.key.name
            ranked.append((path_end(cache, name).obstacle, name not in suspects, name))
        return [name for *_, name in sorted(ranked)]

    async def _ask_all(
        self, peers_by_node: Mapping[str, Sequence[str]], reply: MeasureNetworkReply
    ) -> None:
        async def ask(node: str, peers: Sequence[str]) -> None:
            end = path_end(self._cache, node)
            try:
                if not end.obstacle:
                    async with concurrency.timeout(NODE_TIMEOUT_S):
                        reply.results.append(await self._ask(node, PathQuery(peers=peers)))
            except ApiError as error:
                end.obstacle = _OBSTACLES.get(error.reason, MeasurementObstacle.FAILED)
            except (TimeoutError, DecodeError):
                end.obstacle = MeasurementObstacle.FAILED
            reply.ends[node].CopyFrom(end)

        await asyncio.gather(*(ask(*item) for item in peers_by_node.items()))

    async def _ask(self, node: str, query: PathQuery) -> NodePaths:
        stream = await self._streams.open(node, Ticket(network_paths=query))
        try:
            data = await stream.read_reply(REPLY_BYTES_MAX)
        finally:
            stream.finish()
        result = NodePaths.FromString(data or b"")
        if result.node != node or len(result.paths) > PATHS_MAX:
            raise DecodeError("the reply is empty, too large or about another node")
        return result
