"""Renew the leader's lease from a thread while its event loop is too busy to do so.

The rule is that of Raft's `HeartbeatRepeater`: a loop whose thread no longer uses the CPU gets no
help, so a leader that is stopped or blocked is replaced when its lease expires.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import AsyncIterator

from holdfast.control.raft.wire.repeater import BUSY_S_MAX
from holdfast.control.store.etcd.connection import EtcdClient

INTERVAL_S = 0.1


class LeaseRenewer:
    """The thread of one term. Its times are those of `time.monotonic`."""

    def __init__(self, connection: EtcdClient, lease: int, overdue_s: float) -> None:
        """The thread steps in when the latest renewal is older than `overdue_s`."""
        self.lease = lease
        self.renewed_at = time.monotonic()
        """When the latest renewal that etcd has confirmed was sent, by the loop or the thread."""
        self.attempted_at = self.renewed_at
        """When the event loop last tried to renew. The loop sets this."""
        self._connection = connection
        self._overdue_s = overdue_s
        self._stopped = threading.Event()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the thread for the calling event loop."""
        cpu_clock = time.pthread_getcpuclockid(threading.get_ident())
        thread = threading.Thread(
            target=self._run, args=(cpu_clock,), name="etcd-lease", daemon=True
        )
        thread.start()
        try:
            yield
        finally:
            self._stopped.set()
            await asyncio.to_thread(thread.join)

    def confirm(self, sent_at: float) -> None:
        """Record a renewal."""
        self.renewed_at = max(self.renewed_at, sent_at)

    def _run(self, cpu_clock: int) -> None:
        while True:
            cpu_s = time.clock_gettime(cpu_clock)
            if self._stopped.wait(INTERVAL_S):
                return
            now = time.monotonic()
            is_needed = self.renewed_at + self._overdue_s < now < self.attempted_at + BUSY_S_MAX
            is_working = time.clock_gettime(cpu_clock) > cpu_s
            if is_needed and is_working and self._connection.renew(self.lease, self._overdue_s):
                self.confirm(now)
