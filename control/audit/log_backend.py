"""Write the audit log file from a background thread, and rotate it by size.

Old files are removed by count and age. The event loop only queues events and never blocks. Events
that exceed the queue limits or that fail to write are dropped, and their number is reported in the
control node's log.
"""

from __future__ import annotations

import contextlib
import os
import queue
import sys
import threading
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import structlog

WAITING_MAX = 10_000
"""The limit on queued events."""
BYTES_WAITING_MAX = 64 << 20
"""The limit on the size of the objects that queued events retain."""
LINES_PER_WRITE_MAX = 256
"""The most lines per write."""
REPORT_EVERY_S = 60.0
STOP_S = 5.0
DAY_S = 86400.0
STDOUT = "-"

log = structlog.get_logger()


class AuditRetention(NamedTuple):
    """The rotation and retention settings of the audit log. 0 disables a limit."""

    bytes_max: int = 100 << 20
    """The size at which the file is rotated."""
    files_max: int = 10
    """The number of rotated files to retain."""
    days_max: int = 0
    """The age at which rotated files are removed."""


class _Item(NamedTuple):
    """A queued event: the function that formats it, and the memory that it retains in bytes."""

    line: Callable[[], bytes]
    size: int


class AuditLogBackend:
    """The writer of one audit log file. Call `put` for each event, and finally `stop`."""

    def __init__(self, path: str, retention: AuditRetention, clock: Callable[[], float]) -> None:
        """Open the file and start the thread, or raise OSError. `clock` returns Unix seconds."""
        self._path = None if path == STDOUT else Path(path)
        self._retention = retention
        self._clock = clock
        self._items: queue.SimpleQueue[_Item | None] = queue.SimpleQueue()
        # Each counter is written by only one thread. The queue's size is what was enqueued minus
        # what was dequeued, in events and in bytes.
        self._enqueued = self._enqueued_bytes = self._overflowed = 0
        self._dequeued = self._dequeued_bytes = self._failed = 0
        self._reported, self._reported_at = 0, 0.0
        self._descriptor = self._file_bytes = 0
        self._open()
        self._thread = threading.Thread(target=self._run, name="audit", daemon=True)
        self._thread.start()

    @property
    def dropped(self) -> int:
        """The number of events lost so far."""
        return self._overflowed + self._failed

    def put(self, line: Callable[[], bytes], size: int) -> None:
        """Queue an event. The thread calls `line` to format it; `size` is the memory it retains."""
        waiting = self._enqueued - self._dequeued
        waiting_bytes = self._enqueued_bytes - self._dequeued_bytes
        if waiting >= WAITING_MAX or waiting_bytes > BYTES_WAITING_MAX:
            self._overflowed += 1
            return
        self._enqueued += 1
        self._enqueued_bytes += size
        self._items.put(_Item(line, size))

    def count_dropped(self, count: int) -> None:
        """Count events that an API worker had to drop."""
        self._overflowed += count

    def stop(self) -> None:
        """Flush the queue and stop the thread, blocking for at most STOP_S."""
        self._items.put(None)
        self._thread.join(STOP_S)

    def _run(self) -> None:
        is_running = True
        while is_running:
            items = [self._items.get()]
            with contextlib.suppress(queue.Empty):
                while len(items) < LINES_PER_WRITE_MAX:
                    items.append(self._items.get_nowait())
            is_running = None not in items
            self._write([item for item in items if item is not None])
            self._report_dropped(last=not is_running)

    def _write(self, items: Iterable[_Item]) -> None:
        lines = []
        for item in items:
            self._dequeued += 1
            self._dequeued_bytes += item.size
            try:
                lines.append(item.line() + b"\n")
            except Exception as error:  # still write the other events
                self._failed += 1
                log.error("audit event not written", exc_info=error)
        text = b"".join(lines)
        if not text:
            return
        try:
            full = 0 < self._retention.bytes_max < self._file_bytes + len(text)
            if full and self._path and self._file_bytes:
                self._rotate(self._path)
            while text:
                written = os.write(self._descriptor, text)
                self._file_bytes += written
                text = text[written:]
        except OSError:
            self._failed += text.count(b"\n")

    def _open(self) -> None:
        if self._path is None:
            self._descriptor = sys.stdout.fileno()
            return
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
        self._descriptor = os.open(self._path, flags, 0o600)
        self._file_bytes = os.fstat(self._descriptor).st_size
        self._remove_old(self._path)

    def _rotate(self, path: Path) -> None:
        """Start a new file. As in Kubernetes, the old one gets a timestamp in its name."""
        timestamp = datetime.fromtimestamp(self._clock(), UTC)
        stamp = timestamp.strftime("%Y-%m-%dT%H-%M-%S.%f")[:-3]
        path.rename(path.with_name(f"{path.stem}-{stamp}{path.suffix}"))
        old = self._descriptor
        self._open()
        os.close(old)

    def _remove_old(self, path: Path) -> None:
        retention = self._retention
        old = sorted(path.parent.glob(f"{path.stem}-????-??-??T??-??-??.???{path.suffix}"))
        cutoff = self._clock() - retention.days_max * DAY_S if retention.days_max else 0.0
        surplus = len(old) - retention.files_max if retention.files_max else 0
        for index, file in enumerate(old):
            if index < surplus or file.stat().st_mtime < cutoff:
                file.unlink(missing_ok=True)

    def _report_dropped(self, *, last: bool) -> None:
        now, dropped = self._clock(), self.dropped
        if dropped > self._reported and (last or now - self._reported_at >= REPORT_EVERY_S):
            log.warning("audit events dropped", number=dropped - self._reported, in_all=dropped)
            self._reported, self._reported_at = dropped, now
