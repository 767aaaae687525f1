"""Route the Raft core's effects to the log writer, the state machine, the transport or the readers.

The driver routes effects after each input to the core. Its write and apply loops take their work
from the router's queues.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence

from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, ShellEffect, WriteLog
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.shell.appends import AppendQueue
from holdfast.control.raft.shell.divergence import LogGuard
from holdfast.control.raft.shell.interfaces import RaftTransport
from holdfast.control.raft.shell.reads import ReadIndexBatcher


class EffectRouter:
    """The driver's queues of what to persist (`appends`) and to apply (`applies`).

    The append queue is replaced when non-durable state is discarded.
    """

    def __init__(
        self,
        transport: RaftTransport,
        guard: LogGuard,
        reads: ReadIndexBatcher,
        appends: AppendQueue,
    ) -> None:
        self.appends = appends
        self.applies: deque[ApplyEntries] = deque()
        self.to_write = asyncio.Event()  # wakes the write loop
        self.to_apply = asyncio.Event()  # wakes the apply loop
        self.applied = asyncio.Event()  # set while there is nothing left to apply
        self.applied.set()
        self._transport = transport
        self._guard = guard
        self._reads = reads

    def route(self, effects: Sequence[ShellEffect]) -> None:
        """Queue what is to be written or applied, send the messages, and resolve the reads."""
        outgoing: list[RaftMessage] = []
        confirmed: list[ReadConfirmed] = []
        for effect in effects:
            if isinstance(effect, WriteLog):
                self.appends.add(effect)
                self.to_write.set()
            elif isinstance(effect, ApplyEntries):
                self.applies.append(effect)
                self.applied.clear()
                self.to_apply.set()
            elif isinstance(effect, ReadConfirmed):
                confirmed.append(effect)
            elif effect.type is MessageType.SNAP:
                self._transport.send_snapshot(effect)
            else:
                outgoing.append(effect)
        if outgoing:
            self._transport.send(self._guard.stamp(outgoing))
        if confirmed:
            self._reads.resolve(confirmed)
