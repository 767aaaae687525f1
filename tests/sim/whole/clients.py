"""The clients of simulated control nodes. Each writes, reads and lists sequentially until stopped.

A client keeps using one member and switches to another after a failure. It retries a lost write
with the same ID, and records each response in the history, which is checked after the run. `Stage`
holds the run's shared state: its settings (`plan`), its virtual clock (`world`) and that history.
COPIES is the resource that the simulation's toy controller maintains.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from holdfast.api.errors import ApiError
from holdfast.control.cache import CacheEntry
from holdfast.control.store.commands import (
    ABSENT,
    ANY,
    Commit,
    CommitResult,
    Compare,
    Key,
    StoreRow,
    StoreWrite,
)
from holdfast.control.store.engine import (
    ExpiredError,
    StoreError,
    UnknownOutcomeError,
)
from tests.sim.history import Kind, Operation, token
from tests.sim.whole.controller import RESOURCE as COPIES
from tests.sim.whole.member import Member
from tests.sim.whole.service import LostError, RefusedError, Service
from tests.sim.whole.stage import Stage

THINGS = "things"
"""The made-up resource that clients write."""
KEYS = tuple(Key(THINGS, space, name) for space in ("a", "b") for name in "klm")
TIMEOUT_S = 1.5
TRIES_MAX = 8
PACE = 6.0
"""The target rate of all clients together, in operations per second."""
AHEAD = 8.0
"""Clients wait twice as long when they are this many operations ahead of the target."""
THINK_FACTOR_MIN = 0.25
"""The shortest wait, as a fraction of the usual one, however far behind the clients are."""


class Client:
    """One client. `number` is negative, and is the client's address on the simulated network."""

    def __init__(
        self, stage: Stage, service: Service, members: Mapping[int, Member], number: int
    ) -> None:
        self._stage = stage
        self._service = service
        self._members = members
        self._number = number
        self._rng = stage.world.streams[f"client {number}"]
        self._target = 1  # the member to which requests go
        self._known: dict[Key, int] = {}  # the last revision that it saw for each key
        self.terminating = False  # set to make the client stop

    async def run(self) -> None:
        """Perform random operations until stopped."""
        while not self.terminating:
            await asyncio.sleep(self._rng.expovariate(1 / self._think_s()))
            if self.terminating:
                return
            chance = self._rng.random()
            if chance < 0.42:
                await self.write(self._draw_writes())
            elif chance < 0.5:
                await self._race()
            elif chance < 0.7:
                await self._read(Kind.READ)
            elif chance < 0.78:
                await self._read(Kind.LIST)
            elif chance < 0.83:
                await self._read(Kind.STALE)
            elif chance < 0.86:
                await self._read(Kind.PAGE)
            elif chance < 0.95:
                await self._drop_copy()
            else:
                await self._compact()

    def _think_s(self) -> float:
        """Return the mean wait, adjusted so that all runs perform about as many operations."""
        stage = self._stage
        ahead = stage.history.finished - PACE * stage.world.now
        return stage.plan.think_s * max(THINK_FACTOR_MIN, 1 + ahead / AHEAD)

    def _draw_writes(self) -> list[StoreWrite]:
        """Return random writes. Their values are empty, because `write` adds the unique value."""
        rng = self._rng
        writes = []
        for key in rng.sample(KEYS, rng.choice((1, 1, 1, 2, 3))):
            expect = rng.choice((ANY, ANY, ABSENT, self._known.get(key, ABSENT)))
            value = None if rng.random() < 0.15 else b""
            writes.append(StoreWrite(key, value, expect))
        return writes

    async def _race(self) -> None:
        """Send two concurrent writes with the same precondition, so that they conflict."""
        key = self._rng.choice(KEYS)
        writes = [StoreWrite(key, b"", self._known.get(key, ABSENT))]
        await asyncio.gather(self.write(writes), self.write(writes))

    async def write(self, writes: Sequence[StoreWrite]) -> bool:
        """Write with unique values and retries, and return whether a response arrived."""
        rng, history = self._rng, self._stage.history
        operation = history.begin(self._number, Kind.WRITE, self._stage.world.now)
        filled = [
            write if write.value is None
            else write._replace(value=token(operation.number, index) + write.value)
            for index, write in enumerate(writes)
        ]  # fmt: skip
        atomic, compares = rng.random() < 0.3, []
        if atomic and rng.random() < 0.5:
            key = rng.choice([key for key in KEYS if key not in {entry.key for entry in writes}])
            compares = [Compare(key, self._known.get(key, ABSENT))]
        commit = Commit(rng.randbytes(16), filled, compares, atomic)
        operation.commit = commit
        had_no_effect = True  # no attempt so far can have taken effect
        # The network may deliver an attempt twice, and the client sees only the first response.
        unrefused_copies = 0

        async def serve_copy(member: Member) -> CommitResult:
            nonlocal unrefused_copies
            unrefused_copies += 1
            operation.failed = False
            try:
                return await member.engine.commit(commit)
            except (ApiError, StoreError) as error:
                if not isinstance(error, UnknownOutcomeError):
                    unrefused_copies -= 1
                raise

        while operation.tries < TRIES_MAX and not self.terminating:
            operation.tries += 1
            try:
                member = self._target
                result = await self._ask(serve_copy)
            except (UnknownOutcomeError, LostError):
                had_no_effect = False
                self._stage.counts["outcome unknown"] += 1
                await self._switch_member()
            except (RefusedError, ApiError, StoreError):
                await self._switch_member()
            else:
                operation.result, operation.member = result, member
                history.finish(operation, self._stage.world.now)
                self._remember_revisions(filled, result.outcomes)
                if not had_no_effect:
                    self._stage.counts["retry completed"] += 1
                return True
        operation.failed = had_no_effect and not unrefused_copies
        self._stage.counts["write abandoned"] += 1
        return False

    def _remember_revisions(self, writes: Sequence[StoreWrite], outcomes: Sequence[object]) -> None:
        for write, outcome in zip(writes, outcomes, strict=True):
            revision, rejection, current = outcome
            self._known[write.key] = current if rejection else revision
            if rejection:
                self._stage.counts[f"write rejected: {rejection}"] += 1

    async def _ask(self, request: object) -> object:
        """Run the function `request` on the current target member, over the simulated network."""
        return await self._service.ask(self._number, self._target, request, TIMEOUT_S)

    async def _switch_member(self) -> None:
        self._target = self._rng.choice([*self._members])
        await asyncio.sleep(0.02 + self._rng.random() * 0.2)

    async def _read(self, kind: Kind) -> None:
        """Read from a random member, with a few retries."""
        operation = self._stage.history.begin(self._number, kind, self._stage.world.now)
        operation.key = self._rng.choice(KEYS)
        operation.resource = self._rng.choice((THINGS, THINGS, COPIES))
        lag = self._rng.randrange(30)
        for _ in range(TRIES_MAX):
            if self.terminating:
                return
            member = self._target = self._rng.choice([*self._members])
            operation.tries += 1
            try:
                rows, revision = await self._ask(lambda server: answer(server, operation, lag))
            except ExpiredError:
                self._stage.counts["list at a compacted revision"] += 1
                return
            except (LostError, RefusedError, ApiError, StoreError):
                await self._switch_member()
                continue
            operation.rows, operation.revision, operation.member = rows, revision, member
            self._stage.history.finish(operation, self._stage.world.now)
            for row in rows:
                self._known[row.key] = row.revision
            self._stage.counts[f"{kind} completed"] += 1
            return

    async def _drop_copy(self) -> None:
        """Delete one of the toy controller's objects, so that it must create a replacement."""
        copies = [key for key in self._known if key.resource == COPIES]
        if copies:
            key = self._rng.choice(copies)
            await self.write([StoreWrite(key, None, ANY)])
            del self._known[key]

    async def _compact(self) -> None:
        """Compact the store's history."""
        retained = self._stage.plan.history_kept
        compact_revision = self._stage.agreed.revision - retained
        if compact_revision <= 0:
            return
        self._stage.history.compact_revision = max(
            self._stage.history.compact_revision, compact_revision
        )
        try:
            await self._ask(lambda member: member.engine.compact(compact_revision))
            self._stage.counts["history compacted"] += 1
        except (LostError, RefusedError, ApiError, StoreError):
            await self._switch_member()


async def answer(member: Member, operation: Operation, lag: int) -> tuple[list[StoreRow], int]:
    """Serve a read on a member, as its gRPC service would. Return the rows and their revision.

    A PAGE read lists the state as it was `lag` revisions ago.
    """
    engine = member.engine
    assert engine and operation.key
    if operation.kind in (Kind.READ, Kind.LIST):
        await engine.barrier()
        if not member.leads:
            member.counts["read served by a follower"] += 1
    if operation.kind == Kind.PAGE:
        revision = max(1, engine.revision - lag)
        rows = await engine.page(operation.resource, "", revision, None, 1_000)
        return rows, revision
    cache = member.cache
    assert cache
    if operation.kind == Kind.LIST:
        return [_row(entry) for entry in cache.list(operation.resource)], cache.revision
    cached = cache.get(*operation.key)
    return ([_row(cached)] if cached else []), cache.revision


def _row(entry: CacheEntry) -> StoreRow:
    return StoreRow(entry.key, entry.data, entry.revision, entry.created)
