"""A simulated control node: the real store engine, Raft driver, cache and watch hub.

`start` creates a process (`Host`), `crash` kills it, and `shut_down` stops it gracefully. The disk
outlives the process. `Stage` holds the run's shared state: its random settings (`plan`), its
virtual clock (`world`), and the record of applied changes (`agreed`), which collects violations.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from holdfast.api.identity import Identity
from holdfast.control.cache import Cache, WatchHub
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.shell.interfaces import MemberState, RaftTuning
from holdfast.control.readiness import ReadinessGate
from holdfast.control.store.commands import Change, StoreRow
from holdfast.control.store.engine import FatalStoreError, StoreError
from holdfast.control.store.raft_engine import BARRIER_S, RaftEngine, RaftEngineOptions
from holdfast.control.store.replicated.writer import LogRetention
from tests.sim.violations import Checker
from tests.sim.whole.agreed_log import Applied
from tests.sim.whole.controller import Controller
from tests.sim.whole.disk import SimDisk
from tests.sim.whole.network import SimTransport
from tests.sim.whole.stage import Stage
from tests.sim.whole.world import Host

CLUSTER = "simulated"
CLIENT = Identity("client")
ELECTION_S = 0.5
HEARTBEAT_S = 0.1
LOG_MARGIN_ENTRIES = 100
"""The margin that is added to `entries_max`, the limit on log entries kept for a lagging peer.

It exceeds the number of entries that are written during a snapshot transfer.
"""
SHUTDOWN_WAIT_S = BARRIER_S + 1.0
"""How long shutdown waits for reads to time out and for sleeping tasks to wake."""


async def _authenticate(_context: Any) -> Identity:
    """Authenticate every caller as CLIENT."""
    return CLIENT


class Member:
    """One control node, which may be running or stopped."""

    def __init__(self, stage: Stage, ident: int, voters: tuple[int, ...]) -> None:
        world, plan = stage.world, stage.plan
        self.id = ident
        self.disk = SimDisk(world, f"disk {ident}")
        self.disk.condition.sync_s = plan.sync_s
        self.host: Host | None = None
        self.engine: RaftEngine | None = None
        self.cache: Cache | None = None
        self.hub: WatchHub | None = None
        self.removed = False  # removed from the group and stopped permanently
        self.is_off = False  # its machine is off, and only its operator starts it again
        self.ready = False
        self.starts = 0
        self.stage = stage
        self._world = world
        self._network = stage.network
        self._agreed = stage.agreed
        self._plan = plan
        self._voters = voters
        self._rate = 1 + world.streams["clocks"].uniform(-plan.rate_spread, plan.rate_spread)
        self._role: tuple[int, bool] = (0, False)  # the last reported (term, is leader)

    @property
    def counts(self) -> Counter[str]:
        """Return the event counts of the run."""
        return self._network.counts

    @property
    def applied(self) -> int:
        """Return the highest applied index, or 0 while the member is stopped."""
        return self.engine._components.store.log.applied if self.engine and self.ready else 0

    @property
    def leads(self) -> bool:
        """Return whether the member considers itself leader and may act."""
        return bool(self.ready and self.engine and self.engine.view.leads)

    def start(self) -> None:
        """Start a process from the state on disk, unless the member is running, off or removed."""
        if self.host is not None or self.removed or self.is_off:
            return
        self.starts += 1
        self._world.note(f"member {self.id} starts")
        self.host = host = self._world.host(f"member {self.id}", self._rate)
        self.disk.host = host
        plan = self._plan
        timeouts = self._world.streams[f"timeouts {self.id}"]
        tuning = RaftTuning(
            tick_s=plan.tick_s,
            election_ticks=round(ELECTION_S / plan.tick_s),
            heartbeat_ticks=round(HEARTBEAT_S / plan.tick_s),
            bytes_per_message=plan.bytes_per_message,
            inflight_messages=plan.inflight_messages,
            applying_bytes=plan.applying_bytes,
            inbox=plan.inbox,
        )
        retention = LogRetention(
            entries=plan.log_kept, entries_max=plan.log_kept * 10 + LOG_MARGIN_ENTRIES
        )
        self.engine = RaftEngine(
            self.disk,
            timeouts.randrange,
            cluster_id=CLUSTER,
            options=RaftEngineOptions(self.id, self._voters, tuning, retention, self.stage.clock),
            transport=SimTransport(self._network, host, self.id),
        )
        self.engine.contradiction_listeners.append(partial(self._agreed.contradicted, self.id))
        self._role = (0, False)
        self._main = self._world.spawn(host, self._run(host, self.engine))

    async def _run(self, host: Host, engine: RaftEngine) -> None:
        engine.listen(self._record_changes)
        self.cache = cache = Cache(engine)
        engine.on_reset(self._record_snapshot)
        engine.watch(self._leadership_changed)
        try:
            await engine.start()
        except FatalStoreError as error:
            self._agreed.add_violation(
                Checker.LIVENESS, f"member {self.id} does not start: {error}"
            )
            return
        except StoreError as error:
            self._world.note(f"member {self.id} does not start: {error}")
            self._crash_soon(host)
            return
        self.hub = WatchHub(
            cache, bookmark_s=self._plan.bookmark_s, records_max=self._plan.watch_cache_size
        )
        self.controller = Controller(self)
        self.readiness = ReadinessGate(engine, _authenticate)
        self._readiness_task = self._world.spawn(host, self.readiness.run())
        self._learned_of_removal = False
        self.ready = True
        try:
            await engine.until_failed()
        except FatalStoreError as error:
            self._agreed.add_violation(Checker.LIVENESS, f"member {self.id} failed: {error}")

    def _crash_soon(self, host: Host) -> None:
        def end() -> None:
            if self.host is host:
                self.crash()

        self._world.after(0.0, end)

    def crash(self) -> None:
        """Kill the process. Unsynced writes may be lost."""
        if self.host is None:
            return
        self._world.note(f"member {self.id} crashes")
        if self.disk.crash():
            self.counts["crash lost a transaction"] += 1
        self._end_process()

    def _end_process(self) -> None:
        assert self.host
        self._world.kill(self.host)
        self._network.process_ended(self.id)
        self.host = self.engine = self.cache = self.hub = None
        self.ready = False

    def pause(self, length_s: float) -> None:
        """Pause the process for a time, as with SIGSTOP."""
        host = self.host
        if host is None or host.paused:
            return
        host.pause(True)
        self._world.note(f"member {self.id} pauses")

        self._world.after(length_s, lambda: host.pause(False))

    def _leadership_changed(self, view: MemberState) -> None:
        """Handle a leadership change that the engine reports."""
        self._world.note(f"member {self.id} {view.role} of {view.term}")
        if view.role is RaftRole.LEADER and self._role != (view.term, True):
            self.counts["leader elected"] += 1
            self._agreed.led(self.id, view.term)
        self._role = (view.term, view.role is RaftRole.LEADER)
        if view.leads and self.ready:
            self.controller.wake()
        if self.ready and not self._learned_of_removal and self._knows_removed():
            self._learned_of_removal = True
            self._world.note(f"member {self.id} learns that it was removed")
            self.counts["member learned of its removal"] += 1
            assert self.hub
            self.readiness.remove()
            self.hub.close()

    def _knows_removed(self) -> bool:
        """Return whether the member knows that it was removed."""
        assert self.engine
        group = [status.member.id for status in self.engine.members()]
        return bool(group) and self.id not in group

    def _record_changes(self, changes: Sequence[Change]) -> None:
        """Record a commit that the engine applied. State loaded at startup is not reported."""
        engine = self.engine
        if engine is None or engine._components is None:
            return
        store = engine._components.store
        index = store.log.applied + 1
        term, checksum = store.log.term(index), store.state.position.checksum
        for change in changes:
            self._agreed.record_applied(self.id, Applied(change, index, term, checksum))

    async def _record_snapshot(self, rows: Iterable[StoreRow]) -> Callable[[], None]:
        """Record that a snapshot replaces the state."""
        self.counts["snapshot installed"] += 1
        self._world.note(f"member {self.id} installs a snapshot of {len([*rows])} objects")
        return lambda: None

    async def admit(self) -> None:
        """Apply the readiness check that precedes every real API call. Raises ApiError."""
        await self.readiness.authenticate(None)  # type: ignore[arg-type]

    async def shut_down(self) -> list[str]:
        """Stop gracefully, and return the names of any leaked tasks."""
        assert self.engine and self.hub
        self.hub.close()
        self.controller.close()
        self._main.cancel()
        self._readiness_task.cancel()
        await self.engine.stop()
        await asyncio.sleep(SHUTDOWN_WAIT_S)
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        return sorted(str(task.get_coro().__qualname__) for task in tasks)
