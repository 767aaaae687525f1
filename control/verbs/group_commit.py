"""Group commit: concurrent write requests share one commit, and each gets its own results.

Most of the cost of a small write is in its commit, not in its object. A user's requests are grouped
only with that user's other requests, so that no user waits for another. Requests from different
nodes may share a group. Only requests without a request ID can share a commit, so a REST request
gets an ID only if another control node could take over.

An intent is one requested write.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.control.audit import recording
from holdfast.control.registry import Intent, IntentVerb, Registry, WriteResult
from holdfast.control.trace_context import caller_trace
from holdfast.system.process.concurrency import TaskSet

GATHER_WRITES_MIN = 4
"""With fewer concurrent writes than this, a commit never waits for more."""
GATHER_POLL_S = 0.001
GATHER_POLLS_MAX = 10
GATHER_IDLE_POLLS_MAX = 3
"""How long a commit waits for more writes: in all, and since the last one arrived."""
GATHER_S_MAX = 0.02
"""The limit of that wait if other work makes the event loop's iterations long."""

CommitResults = list[WriteResult | ApiError]
_GroupKey = tuple[Identity | None, str]
"""The key of a group: the caller (None for any node) and the field manager."""


class _Polling(NamedTuple):
    """How a commit waits for more writes."""

    interval_s: float
    """With 0, each poll takes one iteration of the event loop."""
    idle_polls_max: int
    """The wait ends after this many consecutive polls without a new write."""


_TIMED = _Polling(GATHER_POLL_S, GATHER_IDLE_POLLS_MAX)
_WHILE_BUSY = _Polling(0, 6)
"""Takes microseconds on an idle event loop. A busy one needs four iterations to encode and send the
responses, and to read and handle the next requests.
"""


class _QueuedRequest(NamedTuple):
    """One request's part of a group commit: its intents, and the future for their results."""

    intents: Sequence[Intent]
    answers: asyncio.Future[CommitResults]


class GroupCommitter:
    """Groups writes into commits.

    It needs no queue limit, because each waiting write belongs to a request in flight.
    """

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._queued_by_group: dict[_GroupKey, list[_QueuedRequest]] = {}
        self._commits = TaskSet()

    def takes(self, intents: Sequence[Intent]) -> bool:
        """Return whether the intents can share a commit, and so may be passed to `add`.

        Intents that would delay the other requests in the commit must be committed alone. That is
        true of a batch that contains a delete, because it may need two commits. Audited requests
        are committed alone too, because admission adds its annotations to the audit event of the
        task that commits. So are traced requests, whose trace context is that task's.
        """
        if len(intents) > 1 and any(intent.verb is IntentVerb.DELETE for intent in intents):
            return False
        return not (recording.is_open() or caller_trace()) and self._registry.are_quick(intents)

    def add(
        self, intents: Sequence[Intent], identity: Identity, manager: str
    ) -> asyncio.Future[CommitResults]:
        """Queue intents for a shared `Registry.commit`, and return the future of their results.

        `manager` is the field manager. If the future is cancelled before the commit starts, nothing
        is written.
        """
        loop = asyncio.get_running_loop()
        group_key: _GroupKey = identity, manager
        # Requests from all nodes share a group if they name the same field manager. A node that
        # names none is its own field manager, and so keeps its own group.
        if identity.node and manager:
            group_key = None, manager
            intents = [intent._replace(caller=identity) for intent in intents]
        requests = self._queued_by_group.get(group_key)
        if requests is None:
            requests = self._queued_by_group[group_key] = []
            self._commits.spawn(self._commit_until_empty(group_key, identity))
        answers: asyncio.Future[CommitResults] = loop.create_future()
        requests.append(_QueuedRequest(intents, answers))
        return answers

    async def _commit_until_empty(self, group_key: _GroupKey, identity: Identity) -> None:
        """Commit a group's requests, one commit at a time, until none are left.

        Requests that arrive during a commit go into the next one.
        """
        try:
            while requests := [
                request
                for request in self._queued_by_group[group_key]
                if not request.answers.done()
            ]:
                self._queued_by_group[group_key] = []
                await self._commit(requests, identity, group_key[1])
                polling = _TIMED if self._registry.prefers_large_commits else _WHILE_BUSY
                await _gather(self._queued_by_group[group_key], len(requests), polling)
        finally:
            del self._queued_by_group[group_key]

    async def _commit(
        self, requests: list[_QueuedRequest], identity: Identity, manager: str
    ) -> None:
        """Commit the queued requests together, and give each its own results."""
        intents = [intent for request in requests for intent in request.intents]
        try:
            results = await self._registry.commit(intents, identity, field_manager=manager)
        except Exception as error:
            for request in requests:
                if not request.answers.done():
                    request.answers.set_exception(error)
            return
        end = 0
        for request in requests:
            start, end = end, end + len(request.intents)
            if not request.answers.done():
                request.answers.set_result(results[start:end])


async def _gather(queued: list[_QueuedRequest], answered: int, polling: _Polling) -> None:
    """Wait briefly for the next requests of the clients that have just been answered."""
    expected, idle_polls = len(queued) + answered, 0
    clock = asyncio.get_running_loop().time
    ends_at = clock() + GATHER_S_MAX
    for _ in range(GATHER_POLLS_MAX if expected >= GATHER_WRITES_MIN else 0):
        count = len(queued)
        if count >= expected or idle_polls == polling.idle_polls_max:
            return
        await asyncio.sleep(polling.interval_s)
        if clock() >= ends_at:
            return
        idle_polls = 0 if len(queued) > count else idle_polls + 1
