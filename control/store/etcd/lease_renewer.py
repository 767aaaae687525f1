"""Renew the leader's lease from a thread while its event loop is too busy to do so.

The rule is that of Raft's `HeartbeatRepeater`: a loop whose thread no longer uses the CPU gets no
help, so a leader that is stopped or blocked is replaced when its lease expires.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Callable

from holdfast.control.raft.wire.repeater import BUSY_S_MAX
from holdfast.control.store.etcd.connection import EtcdClient

INTERVAL_S = 0.1


class LeaseRenewer:
    """The thread of one term. Its times are on the monotonic clock that event loops share."""

    def __init__(self, connection: EtcdClient, lease: int, overdue_s: float) -> None:
        """The thread steps in when the latest renewal is older than `overdue_s`."""
        self.lease = lease
        self.renewed_at = asyncio.get_running_loop().time()
        """When the latest renewal that etcd has confirmed was sent, by the loop or the thread."""
        self.attempted_at = self.renewed_at
        """When the event loop last tried to renew. The loop sets this."""
        self._connection = connection
        self._overdue_s = overdue_s
        self._is_stopped = False

    @contextlib.asynccontextmanager
    async def running(self, cpu_clock: Callable[[], float]) -> AsyncIterator[None]:
        """Run the thread for the event loop whose CPU time is `cpu_clock`."""
        work = self._run(cpu_clock)
        thread = threading.Thread(target=asyncio.run, args=(work,), name="etcd-lease", daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._is_stopped = True
            await asyncio.to_thread(thread.join)

    def confirm(self, sent_at: float) -> None:
        """Record a renewal."""
        self.renewed_at = max(self.renewed_at, sent_at)

    async def _run(self, cpu_clock: Callable[[], float]) -> None:
        while not self._is_stopped:
            cpu_s = cpu_clock()
            await asyncio.sleep(INTERVAL_S)
            now = asyncio.get_running_loop().time()
            is_needed = self.renewed_at + self._overdue_s < now < self.attempted_at + BUSY_S_MAX
            is_working = cpu_clock() > cpu_s
            if is_needed and is_working and self._connection.renew(self.lease, self._overdue_s):
                self.confirm(now)
