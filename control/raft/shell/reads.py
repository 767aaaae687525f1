"""Batch linearizable reads into ReadIndex rounds (Raft dissertation 6.4).

One round serves all waiting reads. A read that arrives during a round waits for the next one,
because the earlier round's index could miss a write that was acknowledged before the read. A round
that gets no response, because there is no leader or a message was lost, is retried after
`RETRY_TICKS`.
"""

from __future__ import annotations

from asyncio import Future
from collections.abc import Callable, Sequence

from holdfast.control.raft.core.effects import ReadConfirmed
from holdfast.control.raft.shell.interfaces import Randomness

RETRY_TICKS = 10


class ReadIndexBatcher:
    """The pending reads of one member.

    `request_index` starts a ReadIndex round in the Raft core. Its argument identifies the round,
    and comes back as the `context` of the result.
    """

    def __init__(
        self, member: int, request_index: Callable[[bytes], None], randomness: Randomness
    ) -> None:
        self._prefix = member.to_bytes(8, "big")
        self._request_index = request_index
        # A response can arrive after a restart, and must not match a round of the new process.
        self._round_number = randomness(1 << 62)
        self._context = b""  # identifies the round in progress
        self._in_flight: list[Future[int]] = []
        self._waiting: list[Future[int]] = []
        self._ticks = 0

    def add(self, reader: Future[int]) -> None:
        """Queue a read. The future resolves to the index that must be applied before reading."""
        self._waiting.append(reader)
        if not self._in_flight:
            self._begin()

    def resolve(self, confirmed: Sequence[ReadConfirmed]) -> None:
        """Resolve the reads that the core has confirmed."""
        for read in confirmed:
            if read.context != self._context:
                continue  # belongs to a round that has since been retried
            waiters, self._in_flight = self._in_flight, []
            for reader in waiters:
                if not reader.done():
                    reader.set_result(read.index)
            if self._waiting:
                self._begin()

    def tick(self) -> None:
        """Count a tick, and retry the round if it has timed out."""
        if not self._in_flight:
            return
        self._ticks += 1
        if self._ticks >= RETRY_TICKS:
            self._in_flight = [reader for reader in self._in_flight if not reader.done()]
            if self._in_flight or self._waiting:
                self._begin()

    def _begin(self) -> None:
        self._in_flight += self._waiting
        self._waiting = []
        self._ticks = 0
        self._round_number += 1
        self._context = self._prefix + self._round_number.to_bytes(8, "big")
        self._request_index(self._context)
