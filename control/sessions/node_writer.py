"""Writes each node's liveness to its Node object, as taints and conditions, and its NAT address.

Liveness is the leader's conclusion from the heartbeats on a node's session (its stream to the
leader). The writer is level-triggered: a Node is reconciled when its liveness changes, and whenever
another write makes the object disagree with it. When a lost node returns, this writer does not set
it to Ready: the node must report that itself. `overdue_reports` names the nodes that have not done
so in time, whose sessions should be restarted.

It also lists a node's clones, and ends the deletion of a Node whose agent is alive.

An `Intent` is a write request to the registry, which validates and commits it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_controller
from holdfast.api.objects.node_network import CLONES
from holdfast.control.registry.deleted_nodes import DELETED_AT
from holdfast.control.registry.intents import Intent
from holdfast.control.sessions import node_updates
from holdfast.control.sessions.clones import CloneTracker
from holdfast.control.store.engine import StoreError

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.registry.registry import Registry
    from holdfast.control.sessions.liveness import NodeLiveness

WRITE_NODES_MAX = 500
WRITE_AGAIN_S = 0.5
"""The delay before failed writes are retried."""
REPORT_S = 30.0
"""How long a returning node has to report its status. It normally does so at once."""

_log = structlog.get_logger()
_WRITER = for_controller("node-sessions")
_DesiredNode = Callable[["core.Node", "NodeLiveness", float], "core.Node | None"]
"""Takes a Node, its liveness and the time, and returns the Node to write or None."""


class NodeStateWriter:
    """Updates Nodes during one leader term.

    `state` returns a node's liveness, and `clock` returns Unix seconds.
    """

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        state: Callable[[str], NodeLiveness],
        term: int,
        reached: Callable[[str], bool] = lambda _node: False,
    ) -> None:
        """`reached` returns whether other nodes still reach the pods of a lost node."""
        self._reached = reached
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._state_of = state
        self._term = term
        # The nodes to reconcile: `enqueue` adds them and `run` takes them. A dict keeps their order
        # deterministic.
        self._pending: dict[str, None] = {}
        self._work = asyncio.Event()
        # The nodes that have returned but not reported Ready, and when that was first noticed.
        self._awaiting_status: dict[str, float] = {}
        # A node that is missing here keeps what an earlier leader has written.
        self._nat_addresses: dict[str, str] = {}
        self.clones = CloneTracker(self.enqueue)
        # For each Node with DELETED_AT, whether a heartbeat has arrived since its deletion.
        self._deleted: dict[str, bool] = {}

    def resume(self, node: core.Node, now: float) -> None:
        """Continue from what an earlier leader has written. `now` is on the loop's clock."""
        self.clones.resume(node, now)
        if DELETED_AT in node.metadata.annotations:
            self._deleted[node.metadata.name] = False

    def record_heartbeat(self, node: str) -> None:
        """Note that a node is alive, so that its Node stays if it was deleted."""
        if node in self._deleted:
            self._deleted[node] = True
            self.enqueue(node)

    def set_nat_address(self, node: str, address: str) -> None:
        """Record the address that NAT has given a node's connection, or "" if it has its own."""
        self._nat_addresses[node] = address
        self.enqueue(node)

    def enqueue(self, node: str) -> None:
        """Queue a node whose liveness may have changed."""
        self._pending[node] = None
        self._work.set()

    def nodes_changed(self, updates: Sequence[CacheUpdate]) -> None:
        """Queue the updated Nodes that contradict their liveness."""
        for update in updates:
            if update.new is not None and DELETED_AT in update.new.message.metadata.annotations:
                self._deleted.setdefault(update.new.key.name, False)
            else:
                self._deleted.pop(update.entry.key.name, None)
            if update.new is not None and self._contradicts(update.new):
                self.enqueue(update.new.key.name)

    def overdue_reports(self) -> list[str]:
        """Return the nodes that have been back for `REPORT_S` without reporting, each only once."""
        cutoff, overdue = asyncio.get_running_loop().time() - REPORT_S, []
        while self._awaiting_status:
            node, since = next(iter(self._awaiting_status.items()))  # insertion order is time order
            if since > cutoff:
                break
            del self._awaiting_status[node]
            if self._awaits_status(self._cache.get("nodes", "", node)):
                overdue.append(node)
        return overdue

    async def run(self) -> None:
        """Write the queued Nodes until cancelled."""
        while True:
            await self._work.wait()
            self._work.clear()
            while self._pending:
                nodes = list(self._pending)[:WRITE_NODES_MAX]
                for node in nodes:
                    del self._pending[node]
                if retry := await self._write(nodes):
                    self._pending.update(dict.fromkeys(retry))
                    await asyncio.sleep(WRITE_AGAIN_S)

    def _contradicts(self, entry: CacheEntry) -> bool:
        state, now = self._state_of(entry.key.name), self._clock()
        return (
            self._desired_object(entry.message, state, now) is not None
            or node_updates.desired_status(entry.message, state, now) is not None
            or self._awaits_status(entry)
        )

    def _desired_object(self, node: core.Node, state: NodeLiveness, now: float) -> core.Node | None:
        name = node.metadata.name
        new = node_updates.desired_taints(node, state, now, reached=self._reached(name))
        if (address := self._nat_addresses.get(name)) is not None:
            new = node_updates.desired_nat_address(new or node, address) or new
        if self._deleted.get(name):
            new = node_updates.with_annotation(new or node, DELETED_AT, "") or new
        clones = self.clones.annotation(name)
        return node_updates.with_annotation(new or node, CLONES, clones) or new

    def _awaits_status(self, entry: CacheEntry | None) -> bool:
        return entry is not None and node_updates.awaits_status(
            entry.message, self._state_of(entry.key.name)
        )

    async def _write(self, nodes: list[str]) -> list[str]:
        """Update these Nodes, and return those that must be retried."""
        failed_taints = await self._commit(self._build_writes(nodes, self._desired_object, ""))
        # Compute the status only after the taints are committed, because each write expects the
        # revision that it was based on.
        failed_statuses = await self._commit(
            self._build_writes(nodes, node_updates.desired_status, "status")
        )
        now = asyncio.get_running_loop().time()
        for node in nodes:
            if self._awaits_status(self._cache.get("nodes", "", node)):
                self._awaiting_status.setdefault(node, now)
        return list(dict.fromkeys((*failed_taints, *failed_statuses)))

    def _build_writes(
        self, nodes: list[str], desired_node: _DesiredNode, subresource: str
    ) -> list[Intent]:
        intents = []
        for node in nodes:
            entry = self._cache.get("nodes", "", node)
            if entry is None:
                continue
            updated = desired_node(entry.message, self._state_of(node), self._clock())
            if updated is not None:
                intents.append(Intent.update_of(entry, updated, subresource))
        return intents

    async def _commit(self, intents: list[Intent]) -> list[str]:
        if not intents:
            return []
        try:
            results = await self._registry.commit(intents, _WRITER, term=self._term)
        except (ApiError, StoreError) as error:
            _log.warning("nodes_not_written", nodes=len(intents), error=str(error))
            return [intent.name for intent in intents]
        retry = []
        for intent, result in zip(intents, results, strict=True):
            if isinstance(result, ApiError) and result.reason is not Reason.NOT_FOUND:
                _log.info("node_not_written", node=intent.name, error=result.message)
                retry.append(intent.name)
        return retry
