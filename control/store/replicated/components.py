"""The components and tasks of a Raft engine between its start and its stop.

The engine creates one set per start. Shutdown order matters: the transport stops first, then the
driver finishes and flushes applied rows, and then all other tasks are cancelled.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import NamedTuple, Protocol

from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import HardState, RaftSnapshot
from holdfast.control.raft.shell.divergence import LogGuard
from holdfast.control.raft.shell.driver import RaftDriver
from holdfast.control.raft.shell.interfaces import DriverConfig, RaftObserver, RaftTransport
from holdfast.control.store import formats, records
from holdfast.control.store.commands import Change
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.control.store.replicated.local_member import StoreMember
from holdfast.control.store.replicated.machine import StoreMachine
from holdfast.control.store.replicated.maintenance import DatabaseMaintenance
from holdfast.control.store.replicated.members import (
    RESOURCE,
    RaftMember,
    RaftMembership,
    is_sole_voter,
)
from holdfast.control.store.replicated.proposals import ProposalQueue
from holdfast.control.store.replicated.writer import LogNeeds, LogRetention, StoreWriter
from holdfast.system.metrics.histogram import BucketCounts
from holdfast.system.process.concurrency import TaskSet


class ComponentOwner(RaftObserver, Protocol):
    """The engine, as its components see it."""

    transport: RaftTransport

    def notify(self, changes: Sequence[Change]) -> None:
        """Pass applied changes to the engine's listeners."""

    def report_removed(self) -> None:
        """Handle a peer's report that this member was removed from the Raft group."""

    def report_contradiction(self, description: str) -> None:
        """Handle the discovery that this member's log contradicts a peer's."""

    def report_lost(self, revision: int) -> None:
        """Handle the replacement of a diverged state, which had reached `revision`."""

    async def compact(self, floor: int) -> None:
        """Raise the oldest readable revision to `floor`, so that older history can be deleted."""

    async def install(self, snapshot: RaftSnapshot, state: HardState) -> None:
        """Replace the whole state with a received snapshot."""

    async def guard(self, job: Callable[[], Awaitable[None]]) -> None:
        """Run a job, and fail the engine if the job raises."""


class RaftStats(NamedTuple):
    """A member's numbers for /metrics."""

    committed_index: int
    applied_index: int
    pending_proposals: int
    failed_proposals: int
    write_durations_s: BucketCounts


class EngineComponents:
    """The connected components of one open engine.

    The lifecycle is `start`, `halt`, `end`. After a failure, the engine calls `cancel` and skips
    `halt`. `begin` is not a lifecycle step: it spawns one background task.
    """

    def __init__(
        self, owner: ComponentOwner, store: OpenStore, setup: DriverConfig, retention: LogRetention
    ) -> None:
        self.store = store
        self._owner = owner
        self.maintenance = DatabaseMaintenance(
            store, owner.compact, lambda: self.driver.view.leads, self._verify
        )
        self._verified = 0  # the revision of the last checksum comparison
        self.proposals = ProposalQueue(lambda data: self.driver.propose(data), store.log.last_index)
        self._machine = StoreMachine(store, self._notify, self.proposals.take, self.configured)
        self._writer = StoreWriter(
            store,
            retention,
            self._on_log_written,
            self._on_snapshot_installed,
            self._needed_log_indexes,
            owner.install,
        )
        self.driver = RaftDriver(
            setup,
            store.log,
            self._writer,
            self._machine,
            owner.transport,
            owner,
            LogGuard(setup.tuning.election_ticks, store.log.find_crc, owner.report_contradiction),
        )
        self.membership = RaftMembership(store, self.driver, owner.report_removed)
        self.local_member = StoreMember(
            store, self.driver, self.membership, self.begin, owner.failed, owner.report_lost
        )
        store.log.use_snapshots(self.local_member.sender.offer)
        self._other_tasks = TaskSet()
        self._driver_tasks = [asyncio.create_task(owner.guard(job)) for job in self.driver.jobs]
        for job in (self.proposals.run, self.maintenance.run):
            self.begin(job)

    def begin(self, job: Callable[[], Awaitable[None]]) -> None:
        """Spawn a background task that runs `job`. An error in it fails the engine."""
        self._other_tasks.spawn(self._owner.guard(job))

    @property
    def alone(self) -> bool:
        """Whether this member is the only voter."""
        return is_sole_voter(self.store.log.conf, self.store.member)

    def stats(self) -> RaftStats:
        """Return the member's numbers for /metrics. Any thread may call this."""
        return RaftStats(
            self.driver.committed,
            self.driver.acknowledged,
            self.proposals.pending,
            self.proposals.failed,
            self._writer.durations_s,
        )

    async def start(self) -> None:
        """Join the Raft group."""
        await self._owner.transport.attach(self.local_member)
        self.configured()
        self.driver.start()

    def configured(self) -> None:
        """Update the transport's peers.

        This is the handler for "the group was configured". It runs at the start, and after each
        change of membership or addresses.
        """
        ids = self.membership.ids()
        rows = [RaftMember.decode(row.key, row.value) for row in self.store.state.rows(RESOURCE)]
        peers = dict.fromkeys(ids, "") | {
            member.id: member.peer for member in rows if not member.removed
        }
        peers.pop(self.store.member, None)
        self._owner.transport.peers(peers)

    def _notify(self, changes: Sequence[Change]) -> None:
        self._owner.notify(changes)
        # Changes to members or to the data format never share a commit with other changes, so it is
        # enough to look at the first one.
        resource = changes[0].key.resource
        if resource == RESOURCE:
            self.configured()
        elif resource == formats.KEY.resource:
            formats.check("the cluster", formats.from_value(changes[0].value))

    def _on_log_written(self, size_bytes: int) -> None:
        """Handle a durable log transaction that wrote `size_bytes` bytes."""
        self.maintenance.wrote(size_bytes)
        self.proposals.wake()

    def _on_snapshot_installed(self) -> None:
        """Handle the installation of a received snapshot."""
        self._machine.forget_checksums()
        self.local_member.sender.withdraw_offer()
        self.maintenance.switched()
        self.proposals.wake()

    def _verify(self) -> None:
        """Have every member compare its checksum with this one's.

        Does nothing if there are no peers, or if the revision is that of the last comparison.
        """
        revision = self.store.state.position.revision
        if revision == self._verified or self.membership.ids() == (self.store.member,):
            return
        self._verified = revision
        # during a leadership transfer, the next leader compares instead
        with suppress(ProposalDroppedError):
            self.driver.propose(records.encode([self._machine.check()]))

    def _needed_log_indexes(self) -> LogNeeds:
        """Return the log indexes after which the Raft core and the peers still need entries.

        The peers' index is None if there are no peers.
        """
        core = self.driver.acknowledged
        if self.membership.ids() in ((self.store.member,), ()):
            return LogNeeds(core, None)
        needed, oldest = self.driver.compactable_index(), self.local_member.sender.oldest
        return LogNeeds(core, needed if oldest is None else min(needed, oldest))

    async def halt(self) -> None:
        """Detach from the peers, finish the work in progress, and flush. Call `end` afterwards."""
        await self._owner.transport.detach()
        self.driver.halt()
        await asyncio.gather(*self._driver_tasks, return_exceptions=True)

    def cancel(self) -> None:
        """Cancel every task except the calling one."""
        current = asyncio.current_task()
        for task in (*self._driver_tasks, *self._other_tasks):
            if task is not current:
                task.cancel()

    async def end(self) -> None:
        """Stop all remaining tasks and close open snapshots. This is the last step of shutdown."""
        await self._owner.transport.detach()
        self.cancel()
        await asyncio.gather(*self._driver_tasks, *self._other_tasks, return_exceptions=True)
        await self.local_member.sender.close()
