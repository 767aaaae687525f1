"""Run one seed of the "rewinds" simulation, in which control nodes come back from old disks.

The members and faults are those of the "whole" tier. One member, a majority or all of them are
restored, each from a moment of its own. Writes may then be lost, so other checks apply:

- A revision names one change, in all histories together.
- In the end, all members have the same state, and every client's copy equals it.
- What a disk still held after the last restore is in that state, or in a copy (I17).
- Without other faults, restoring one of several members loses no acknowledged write.
"""

from __future__ import annotations

import asyncio
import logging
import random
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace

import structlog

from holdfast.api import release
from holdfast.api.errors import ApiError
from holdfast.control.store import epochs, formats
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.engine import StoreError
from holdfast.control.store.raft_engine import RaftEngine
from tests.sim.report import Report, as_pairs
from tests.sim.rewinds.mirrors import RESOURCE, Mirror
from tests.sim.streams import Streams
from tests.sim.violations import Checker
from tests.sim.whole.agreed_log import AgreedLog, Applied
from tests.sim.whole.faults import Faults
from tests.sim.whole.member import Member
from tests.sim.whole.network import Network
from tests.sim.whole.plan import draw
from tests.sim.whole.service import LostError, RefusedError, Service
from tests.sim.whole.stage import Stage
from tests.sim.whole.world import VirtualClock

RESTORES_AT_S = (12, 26)
HEALED_AT_S, RETURN_AT_S, QUIET_AT_S, END_S = 32, 42, 46, 70
"""When the faults end, the late clients return, the writes end, and the checks run."""
DOWN_S = 3.0
"""How long a restore takes at least."""
EPOCH_S = 1_800_000_000
KEYS = 60
"""So many that a skipped change is seldom covered up by a later one."""
MUST_HAPPEN = (
    "restored: one",
    "restored: majority",
    "restored: all",
    "acknowledged write lost",
    "watch at a lost revision",
    "log contradicted",
    "diverged store kept",
)

_kept: list[object] = []  # so that garbage collection runs no code of a crashed member


class _AllHistories(AgreedLog):
    """The changes of all histories. A restored group may use a term again."""

    def __init__(self, counts: Counter[str]) -> None:
        super().__init__()
        self._counts = counts

    def led(self, member: int, term: int) -> bool:
        return True

    def contradicted(self, member: int, description: str) -> None:
        self._counts["log contradicted"] += 1

    def record_applied(self, member: int, applied: Applied) -> None:
        revision = applied.change.revision
        if self.applied.setdefault(revision, applied) != applied:
            self.add_violation(Checker.SAMENESS, f"member {member} reuses revision {revision}")


def run(seed: int) -> Report:
    """Run one seed."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    random.seed(seed)  # for the reflectors' backoff
    world, counts = VirtualClock(Streams(seed)), Counter[str]()
    plan = draw(world.streams["plan"])
    # A member that joined after the snapshot has to join again.
    plan = replace(plan, faults=tuple(f for f in plan.faults if f != "membership") or ("crash",))
    network = Network(world, counts, plan.snapshot_s)
    stage = Stage(plan, world, network, _AllHistories(counts), clock=lambda: EPOCH_S + world.now)
    simulation = RewindSimulation(stage)
    _kept.append(simulation)
    simulation.act()
    violations = as_pairs(stage.agreed.violations)
    return Report(seed, world.trace.digest, violations, dict(counts), "", world.trace.lines)


class RewindSimulation:
    """One run: its members with their disks' snapshots, a writer, and the clients."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._rng = stage.world.streams["restores"]
        voters = tuple(range(1, stage.plan.members + 1))
        self._members = {number: Member(stage, number, voters) for number in voters}
        self._host = stage.world.host("clients")
        self._mirrors = [
            Mirror(stage, self._members, self._host, -2 - n, knows_rewinds=n % 2 == 0)
            for n in range(6)
        ]
        self._images: dict[int, list[bytes]] = {number: [] for number in voters}
        self._acknowledged: list[int] = []
        self._on_disk: dict[int, int] = {}  # by member, its revision after the last restore
        self._has_faults = self._rng.random() < 0.5
        self._may_lose_writes = self._has_faults

    def act(self) -> None:
        """Run all phases, or stop at the first violation."""
        world, faults = self._stage.world, Faults(self._stage, self._members)
        for member in self._members.values():
            member.start()
        for work in (self._write(), *(mirror.reflector.run() for mirror in self._mirrors)):
            world.spawn(self._host, work)
        if self._has_faults:
            faults.begin()
        for second in range(1, END_S + 1):
            world.run(second)
            if self._stage.agreed.violations:
                return
            if second in RESTORES_AT_S:
                self._restore()
            elif second < RESTORES_AT_S[-1]:
                self._take_images()
            elif second == HEALED_AT_S:
                faults.heal()
            for mirror, left_at_s in zip(self._mirrors, RESTORES_AT_S * 2, strict=False):
                mirror.is_away = left_at_s <= second < RETURN_AT_S
            self._stage.terminating = second >= QUIET_AT_S
        for checker, message in self._check():
            self._stage.agreed.add_violation(checker, message)

    async def _write(self) -> None:
        service = Service(self._stage, self._members, self._host)
        write = StoreWrite(formats.KEY, b"%d" % release.KNOWN, ANY)
        while not self._stage.terminating:
            await asyncio.sleep(self._rng.random() * 0.2)
            leaders = [member.id for member in self._members.values() if member.leads]
            commit = Commit(b"", (write,))
            with suppress(StoreError, ApiError, LostError, RefusedError):
                result = await service.ask(
                    -1,
                    self._rng.choice(leaders or [1]),
                    lambda member, commit=commit: member.engine.commit(commit),
                    1.0,
                )
                self._acknowledged.append(result.revision)
                value = None if self._rng.random() < 0.2 else self._rng.randbytes(8)
                write = StoreWrite(Key(RESOURCE, "", str(self._rng.randrange(KEYS))), value, ANY)

    def _take_images(self) -> None:
        for number, member in self._members.items():
            if member.ready and member.engine and member.engine.row(formats.KEY):
                self._images[number].append(member.disk.image())

    def _restore(self) -> None:
        size = len(self._members)
        scope = self._rng.choice(("one", "majority", "all", "all")) if size > 1 else "all"
        count = {"one": 1, "majority": size // 2 + 1, "all": size}[scope]
        self._may_lose_writes |= scope != "one"
        self._stage.counts[f"restored: {scope}"] += 1
        for number in self._rng.sample([*self._members], count):
            if self._images[number]:
                self._restore_member(self._members[number], self._rng.choice(self._images[number]))
        self._on_disk = {
            number: _saved_revision(member.disk.image())
            for number, member in self._members.items()
            if self._images[number]
        }

    def _restore_member(self, member: Member, image: bytes) -> None:
        self._stage.world.note(f"member {member.id} goes back to {_saved_revision(image)}")
        member.crash()
        member.disk.restore(image)
        member.is_off = True

        def boot() -> None:
            member.is_off = False
            member.start()

        self._stage.world.after(DOWN_S + self._rng.random() * 2, boot)

    def _check(self) -> Iterator[tuple[Checker, str]]:
        engines = [m.engine for m in self._members.values() if m.ready and m.engine]
        states = {(engine.revision, tuple(engine.rows(RESOURCE))) for engine in engines}
        if len(engines) < len(self._members) or len(states) > 1:
            revisions = [engine.revision for engine in engines]
            yield Checker.LIVENESS, f"the members have not converged: {revisions}"
            return
        engine = engines[0]
        if _is_lost(engine, self._acknowledged[-1]) or not any(e.view.leads for e in engines):
            yield Checker.LIVENESS, "the cluster does not keep new writes"
        values = {row.key.name: row.value for row in engine.rows(RESOURCE)}
        for mirror in self._mirrors:
            if mirror.values != values:
                revision = mirror.reflector.revision
                yield Checker.WATCHES, f"client {mirror.number} at {revision} has not converged"
        yield from self._check_losses(engine)

    def _check_losses(self, engine: RaftEngine) -> Iterator[tuple[Checker, str]]:
        lost = [revision for revision in self._acknowledged if _is_lost(engine, revision)]
        self._stage.counts["acknowledged write lost"] += len(lost)
        if lost and not self._may_lose_writes:
            yield Checker.ACKNOWLEDGED, f"restoring one member has lost revision {lost[0]}"
        for number, revision in self._on_disk.items():
            copies = self._members[number].disk.copies
            self._stage.counts["diverged store kept"] += len(copies)
            if _is_lost(engine, revision) and max(copies, default=0) < revision:
                yield Checker.ACKNOWLEDGED, f"member {number} dropped {revision} without a copy"


def _is_lost(engine: RaftEngine, revision: int) -> bool:
    return epochs.is_lost(epochs.gaps(engine.row), engine.revision, revision)


def _saved_revision(image: bytes) -> int:
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.deserialize(image)
        return int(connection.execute("SELECT revision FROM meta").fetchone()[0])
