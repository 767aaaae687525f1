"""Asks other nodes whether they still reach the pods of a node that has stopped heartbeating.

A silent node may only have a paused agent, or a broken link to the leader. While other nodes can
connect to its Service endpoints, those endpoints keep their traffic. Probing ends with the first
round that does not reach them, or when the node sends a heartbeat again. `NodeSessions` creates one
`PeerReachability` for each Raft term in which this control node is the leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.api.rpc.v1.sessions_pb2 import PeerProbe
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.sessions.session import NodeSession
    from holdfast.control.store.commands import Key

PROBERS_MAX = 3
"""The most nodes that are asked in one round."""
TARGETS_MAX = 3
"""The most pods that are probed in one round."""
NODES_MAX = 256
"""The most silent nodes that are probed at a time. Any further node counts as not reached."""
FIRST_TIMEOUT_S = 0.2
"""The connect timeout of the first round, which delays the reaction to a dead machine."""
TIMEOUT_S = 1.2
"""The connect timeout of later rounds. It allows for one lost SYN packet."""
ANSWER_S = 0.2
"""How much longer than the connect timeout a prober may take to answer."""
INTERVAL_S = 0.5
"""The pause between two rounds."""


class PeerReachability:
    """Runs the peer probes of one leader term."""

    def __init__(
        self,
        cache: Cache,
        slices_of: Callable[[str], Iterable[Key]],
        probers: Callable[[], Iterable[NodeSession]],
        on_result: Callable[[str, bool | None], None],
    ) -> None:
        """Set up probing without starting it.

        `slices_of` returns the keys of the EndpointSlices that list a pod UID, and `probers` the
        sessions of the nodes that can be asked to probe. `on_result` receives a node's name and
        whether its pods were reached. It is called when probing ends, and also after the first
        round if that succeeds. Its result is None if there was nothing to probe or no prober
        answered.
        """
        self._cache = cache
        self._slices_of = slices_of
        self._probers = probers
        self._on_result = on_result
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._reached: set[str] = set()

    def is_reached(self, node: str) -> bool:
        """Return whether all probers that answered in the latest round reached the node's pods."""
        return node in self._reached

    def is_pending(self, node: str) -> bool:
        """Return whether the first round for the node is still running."""
        return node in self._tasks and node not in self._reached

    def start(self, node: str) -> None:
        """Start probing a silent node, unless that is already happening."""
        if node not in self._tasks and len(self._tasks) < NODES_MAX:
            self._tasks[node] = asyncio.create_task(self._probe(node))

    def forget(self, node: str) -> None:
        """Stop probing a node that has returned or was deleted."""
        task = self._tasks.pop(node, None)
        if task is not None:
            task.cancel()
            self._reached.discard(node)

    def stop(self) -> None:
        """Stop all probes at the end of the term."""
        for node in list(self._tasks):
            self.forget(node)

    async def _probe(self, node: str) -> None:
        reached = await self._round(node, FIRST_TIMEOUT_S)
        if reached:
            self._reached.add(node)
            self._on_result(node, reached)
            reached = await self._until_unreached(node)
        self._reached.discard(node)
        del self._tasks[node]
        self._on_result(node, reached)

    async def _until_unreached(self, node: str) -> bool | None:
        """Repeat the probe until a round fails (False), or no pod is left to probe (None).

        A round that no prober answers changes nothing.
        """
        while any(True for _ in self._targets(node)):
            await asyncio.sleep(INTERVAL_S)
            if await self._round(node, TIMEOUT_S) is False:
                return False
        return None

    async def _round(self, node: str, timeout_s: float) -> bool | None:
        # One failed probe decides a round, and a node behind NAT has the least reliable paths.
        direct = (prober for prober in self._probers() if not self._is_behind_nat(prober.node))
        probers = list(islice(direct, PROBERS_MAX))
        if not probers or self._is_behind_nat(node):
            timeout_s = TIMEOUT_S  # The probe crosses the internet, and perhaps a relay.
        probers = probers or list(islice(self._probers(), PROBERS_MAX))
        targets = list(islice(self._targets(node), TARGETS_MAX)) if probers else []
        if not targets:
            return None
        answers = await asyncio.gather(
            *(_request_probe(prober, targets, timeout_s) for prober in probers)
        )
        received = [result for result in answers if result is not None]
        return all(received) if received else None

    def _is_behind_nat(self, node: str) -> bool:
        entry = self._cache.get("nodes", "", node)
        return entry is not None and NAT_ADDRESS in entry.message.metadata.annotations

    def _targets(self, node: str) -> Iterator[PeerProbe.Target]:
        """Yield one TCP port of each Ready pod on the node that is behind a Service.

        The address is the pod's own. A user can write any address into an EndpointSlice, and nodes
        must not be made to connect to it.
        """
        for entry in self._cache.by_index("pods", "spec.nodeName", node):
            pod = entry.message
            if not pod.status.podIP or not readiness.pod_ready(pod):
                continue
            if pod.spec.hostNetwork and self._is_behind_nat(node):
                continue  # On the prober's network, another machine may have that address.
            slices = (self._cache.get(*key) for key in self._slices_of(pod.metadata.uid))
            ports = (
                port.port
                for endpoint_slice in slices
                if endpoint_slice is not None
                and endpoint_slice.key.namespace == entry.key.namespace
                for port in endpoint_slice.message.ports
                if port.protocol == "TCP" and port.port > 0
            )
            if (port_number := next(ports, None)) is not None:
                yield PeerProbe.Target(ip=pod.status.podIP, port=port_number)


async def _request_probe(
    prober: NodeSession, targets: list[PeerProbe.Target], timeout_s: float
) -> bool | None:
    try:
        async with concurrency.timeout(timeout_s + ANSWER_S):
            return await prober.probe(targets, timeout_s)
    except TimeoutError:
        return None
