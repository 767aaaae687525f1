"""Run all clients of a history test, and check liveness at the end.

In a history test, clients record their requests and responses in a `Ledger` while faults hit the
control nodes (members). Once the faults are over, every key must accept a write, every member must
show it and every watch must deliver it within a time limit. Anything else is recorded in the ledger
as a liveness failure.
"""

from __future__ import annotations

import asyncio
import math
import random
import time
from collections import Counter
from collections.abc import Mapping
from functools import partial

from holdfast.api.client.endpoint import Endpoint
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason
from tests.integration.histories.clients.callers import LeaderCaller, Members
from tests.integration.histories.clients.recorded import (
    Action,
    PlannedWrite,
    RecordedClient,
    SharedState,
)
from tests.integration.histories.clients.watchers import RecordedWatcher
from tests.integration.histories.ledger import KEYS, NAMESPACES, Ledger
from tests.sim.history import History, Kind
from tests.support import async_waiting

CLIENTS = 8
WATCHERS = 3
BEGIN_S = 40.0
"""How long the cluster may take to become ready for the clients."""
END_S = 25.0
"""How long operations that are in flight at the end may take to finish."""
RECOVERY_S = 20.0
"""How long the final liveness check may take."""
RETRY_S = 0.1


class Workload:
    """The clients of a run.

    `addresses` maps control node numbers to addresses. `voters` is the number of voting members
    that every member must report before the clients start.

    `_sweeper` is an extra client that performs only the final liveness check.
    """

    def __init__(
        self, endpoint: Endpoint, addresses: Mapping[int, str], seed: int, voters: int
    ) -> None:
        counts: Counter[str] = Counter()
        self._counts = counts
        self._stage = ""  # The failure to report if the final check times out at its present step.
        self._voters = voters
        self._members = Members(endpoint, addresses)
        self.shared_state = SharedState(History(), self._members, counts, time.monotonic)
        self._callers = [LeaderCaller(endpoint, addresses) for _ in range(CLIENTS + 1)]
        self._clients = [
            RecordedClient(self.shared_state, caller, number, random.Random(f"{seed} {number}"))
            for number, caller in enumerate(self._callers, 1)
        ]
        self._sweeper = self._clients.pop()
        self._watchers = [
            RecordedWatcher(self.shared_state, random.Random(f"{seed} watcher {n}"))
            for n in range(WATCHERS)
        ]
        self._tasks: list[asyncio.Task[None]] = []
        self._watching: list[asyncio.Task[None]] = []
        self.ledger = Ledger(self.shared_state.history)

    async def begin(self) -> None:
        """Wait for the members, create the namespaces, and start the clients and watchers.

        Raises `TimeoutError` if the cluster is not ready within BEGIN_S.
        """
        async with asyncio.timeout(BEGIN_S):
            await _until(self._all_ready)
            for namespace in NAMESPACES:
                message = core_pb2.Namespace()
                message.metadata.name = namespace
                await self._callers[0].client.create("namespaces", message)
        self._tasks = [asyncio.create_task(worker.run()) for worker in self._clients]
        self._watching = [asyncio.create_task(worker.run()) for worker in self._watchers]

    async def _all_ready(self) -> bool:
        """Return whether every member responds and knows the leader and enough voters."""
        try:
            for member in self._members.addresses:
                status = await self._members.status(member)
                voters = sum(entry.voter for entry in status.members)
                if not status.leader or voters < self._voters:
                    return False
        except ApiError:
            return False
        return True

    async def leader(self) -> int:
        """Return the member that claims leadership in the highest term, or 0 if none does."""

        async def query(member: int) -> tuple[int, int]:
            try:
                status = await self._members.status(member)
            except ApiError:
                return 0, 0
            address = self._members.addresses[member]
            is_leader = any(entry.leader and address in (*entry.endpoints, entry.endpoint)
                        for entry in status.members)  # fmt: skip
            return (status.term, member) if is_leader else (0, 0)

        replies = await asyncio.gather(*(query(member) for member in self._members.addresses))
        return max(replies)[1]

    async def end(self) -> None:
        """Let the clients finish, then check that the cluster still makes progress."""
        for client in self._clients:
            client.terminating = True
        await self._wait_for_tasks(self._tasks, END_S, "clients did not finish")
        started_at = time.monotonic()
        try:
            async with asyncio.timeout(RECOVERY_S):
                newest = await self._sweep()
                await self._wait_until_served(newest)
                await self._wait_for_watches(newest)
        except TimeoutError:
            self.ledger.liveness_failures.append(self._timeout_message())
        self._counts["ms until members converged"] = round((time.monotonic() - started_at) * 1e3)
        for watcher in self._watchers:
            watcher.terminating = True
        for task in self._watching:
            task.cancel()
        await self._wait_for_tasks(self._watching, 2.0, "watches did not finish")
        self.ledger.counts = dict(self._counts)

    def _timeout_message(self) -> str:
        """Return the message for a liveness check that timed out."""
        return f"{RECOVERY_S} s after the faults: {self._stage}"

    async def _sweep(self) -> int:
        """Write every key unconditionally, and return the newest revision."""
        sweeper = self._sweeper
        for key in KEYS:
            self._stage = f"{key.name} accepts no writes"
            await _until(partial(sweeper.read, Kind.READ, key))
            action = Action.UPDATE if sweeper.saw(key) else Action.CREATE
            await _until(partial(sweeper.write, [PlannedWrite(action, key)]))
        return max(
            outcome.revision
            for operation in self.shared_state.history.operations
            if operation.result
            for outcome in operation.result.outcomes
        )

    async def _wait_until_served(self, newest: int) -> None:
        """Wait until every member serves the last write from its own copy."""
        for member in self._members.addresses:
            self._stage = f"member {member} does not reach revision {newest}"
            await _until(partial(self._has_reached_revision, member, newest))
            self._stage = f"member {member} does not answer a list request"
            await _until(partial(self._sweeper.list, Kind.PAGE, member))

    async def _has_reached_revision(self, member: int, newest: int) -> bool:
        try:
            return (await self._members.status(member)).revision >= newest
        except ApiError as error:
            if error.reason not in (Reason.UNAVAILABLE, Reason.TIMEOUT):
                self._counts[f"status request failed: {error.reason}"] += 1
            return False

    async def _wait_for_watches(self, newest: int) -> None:
        """Wait until every watch has delivered the revision `newest`."""
        for number, watcher in enumerate(self._watchers):
            self._stage = f"watch {number} does not reach revision {newest}"
            await watcher.reach(newest)

    async def _wait_for_tasks(
        self, tasks: list[asyncio.Task[None]], timeout_s: float, description: str
    ) -> None:
        """Wait for the tasks, and record a liveness failure if they do not finish in time.

        Their exceptions are bugs in the test, so they are raised.
        """
        gathered = asyncio.gather(*tasks, return_exceptions=True)
        try:
            async with asyncio.timeout(timeout_s):
                results = await gathered
        except TimeoutError:
            self.ledger.liveness_failures.append(f"{description} within {timeout_s} s")
            return
        for error in results:
            if isinstance(error, Exception):
                raise error

    async def close(self) -> None:
        """Cancel the remaining tasks and close the connections."""
        for task in (*self._tasks, *self._watching):
            task.cancel()
        await asyncio.gather(*self._tasks, *self._watching, return_exceptions=True)
        await self._members.close()
        for caller in self._callers:
            await caller.client.close()


_until = partial(async_waiting.until, most_s=math.inf, poll_s=RETRY_S)
"""Retries until an attempt succeeds. The caller must set a timeout."""
