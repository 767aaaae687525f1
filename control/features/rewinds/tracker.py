"""Collect the evidence of a rewind, keep its notice, and hold back the pods of StatefulSets.

Evidence may come from a member that is itself out of date, so the leader verifies it against its
own history. Pods are held from the moment that it arrives.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import structlog

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.owners import is_stateful
from holdfast.control.cache.indexes import NODE
from holdfast.control.features.rewinds import notices
from holdfast.control.features.rewinds.notices import RewindNotice
from holdfast.control.store import epochs
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.engine import StoreError
from holdfast.control.store.raft_engine import RaftEngine

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm

POLL_S = 1.0
"""The pause between two rounds, which run only while there is evidence or pods are held."""
_SOURCE = events.EventSource("rewind-tracker", "")

log = structlog.get_logger()


class RewindTracker:
    """The tracker of one control node. Run `forward` always, and `lead` in each term."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._evidence: dict[str, int] = {}  # the highest unverified revision of each witness
        self._wake_leader = asyncio.Event()
        self._wake_follower = asyncio.Event()

    def observe(self, witness: str, revision: int) -> None:
        """Consider a revision that an authenticated node or control node has seen."""
        engine = self._manager.engine
        if notices.is_evidence(epochs.gaps(engine.row), engine.revision, revision):
            self._evidence[witness] = max(revision, self._evidence.get(witness, 0))
            self._wake_leader.set()
            self._wake_follower.set()

    def holds_pods(self) -> bool:
        """Return whether the pods of StatefulSets must wait."""
        notice = notices.current(self._manager.cache, self._manager.clock())
        return bool(self._evidence) or (notice is not None and not notice.is_settled)

    def unconfirmed_nodes(self) -> notices.UnconfirmedNodes:
        """Return the nodes that the pods of StatefulSets wait for."""
        nodes = self._manager.cache.list("nodes") if self.holds_pods() else ()
        names = [entry.key.name for entry in nodes if not self._has_confirmed(entry.key.name)]
        return notices.UnconfirmedNodes(names)

    def _has_confirmed(self, node: str) -> bool:
        if (session := self._manager.sessions.get(node)) is None:
            return False
        if session.greeting.is_hollow:
            return True
        if session.stateful_pods is None:
            return False
        known = self._manager.cache.by_index("pods", NODE, node)
        return session.stateful_pods <= {entry.message.metadata.uid for entry in known}

    async def check_start(self, _node: str, check: PolicyCheck) -> str:
        """Return why a pod must not start yet, or ""."""
        if not self.holds_pods():
            return ""
        entry = self._manager.cache.get("pods", check.namespace, check.pod)
        if entry is not None and not is_stateful(entry.message.metadata):
            return ""
        return notices.describe_wait(())

    async def forward(self, send: Callable[[Mapping[str, int]], Awaitable[None]]) -> None:
        """Pass the evidence to the leader while another control node leads, until cancelled."""
        while True:
            await self._wake_follower.wait()
            await asyncio.sleep(POLL_S)
            if (evidence := dict(self._evidence)) and not self._manager.group.view.leads:
                try:
                    await send(evidence)
                except ApiError as error:
                    log.info("evidence of a rewind not sent yet", why=error.message)
                else:  # If this node was elected meanwhile, it has reported to itself.
                    self._forget({} if self._manager.group.view.leads else evidence)
            if not self._evidence:
                self._wake_follower.clear()

    def _forget(self, handled: Mapping[str, int]) -> None:
        self._evidence = dict(self._evidence.items() - handled.items())

    async def lead(self, term: LeaderTerm) -> None:
        """Keep the notice, and tell the nodes whether pods are held, until cancelled."""
        was_holding = False
        while True:
            self._wake_leader.clear()
            if was_holding != self.holds_pods():
                was_holding = not was_holding
                self._manager.sessions.announce_policy_status()
            try:
                await self._sync(term)
            except StoreError as error:
                log.info("the notice of a rewind is not stored yet", why=str(error))
            if was_holding == self.holds_pods():
                await (asyncio.sleep(POLL_S) if was_holding else self._wake_leader.wait())

    async def _sync(self, term: LeaderTerm) -> None:
        manager = self._manager
        notice = notices.stored(manager.cache)
        if notice is not None and notice.cluster_id != manager.engine.status().cluster_id:
            await self._store(None, term)  # It came with a backup.
        elif evidence := dict(self._evidence):
            await self._record(evidence, term)
            self._forget(evidence)
        elif notice is not None and self.holds_pods() and not self.unconfirmed_nodes().names:
            await self._store(replace(notice, is_settled=True), term)
            log.info("no node runs a StatefulSet's pod of the lost history")

    async def _record(self, evidence: Mapping[str, int], term: LeaderTerm) -> None:
        manager, engine = self._manager, self._manager.engine
        await engine.barrier()
        if isinstance(manager.group, RaftEngine):
            # With a clock that went back too, the epoch has not skipped all lost revisions.
            await manager.group.skip_past(max(evidence.values()))
        gaps, cluster_id = epochs.gaps(engine.row), engine.status().cluster_id
        notice = known = notices.stored(manager.cache)
        for witness, revision in sorted(evidence.items()):
            if notices.is_evidence(gaps, engine.revision, revision):
                gap = epochs.gap_with(gaps, revision)
                found = notices.notice_of(cluster_id, gap, engine.revision, manager.clock())
                seen = revision if manager.peers else None
                notice = notices.with_witness(notice, found, witness, seen)
        if notice is not None and notice != known:
            await self._store(notice, term)
            if known is None or notices.describe(notice) != notices.describe(known):
                self._announce(notice, term)

    async def _store(self, notice: RewindNotice | None, term: LeaderTerm) -> None:
        write = StoreWrite(notices.KEY, notice.encode() if notice else None, ANY)
        result = await self._manager.engine.commit(Commit(b"", (write,), term=term.number))
        if result.outcomes[0].rejection:
            raise StoreError("this control node is no longer the leader")

    def _announce(self, notice: RewindNotice, term: LeaderTerm) -> None:
        message = notices.describe(notice)
        log.warning(message, kept_revision=notice.kept)
        if namespace := self._manager.cache.get("namespaces", "", notices.NAMESPACE):
            about = events.object_reference(kinds.by_resource("namespaces"), namespace.message)
            info = events.EventInfo(events.EventSeverity.WARNING, notices.REASON, message)
            term.recorder.record(RecordedEvent(about, info, _SOURCE))
