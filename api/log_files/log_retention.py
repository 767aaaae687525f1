"""Decide which archived log files to delete.

A full archive loses the oldest file of the largest workload in the namespace that uses the most
space.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

FILE_BYTES_MIN = 64 << 10
"""The least that a file counts for. It covers its directories, and limits the number of files."""


class ArchiveBudget(NamedTuple):
    """The budget of a node's log archive. If either limit is 0, nothing is archived."""

    size_bytes: int = 1 << 30
    age_s: float = 7 * 24 * 3600.0

    @property
    def enabled(self) -> bool:
        """Whether logs are archived."""
        return self.size_bytes > 0 and self.age_s > 0


class ArchivedFile(NamedTuple):
    """A file in the archive."""

    written_at: float
    """When its last line was written, in Unix seconds."""
    path: Path
    size_bytes: int
    namespace: str
    workload: str
    """The same for all pods of one workload."""

    @property
    def cost_bytes(self) -> int:
        """The part of the budget that the file uses."""
        return max(self.size_bytes, FILE_BYTES_MIN)


def select_excess(
    files: Iterable[ArchivedFile], retention: ArchiveBudget, now: float
) -> list[Path]:
    """Return the files that are too old, and those that do not fit.

    Room is made in the namespace that uses the most, by deleting the oldest file of its largest
    workload. A workload that logs a lot therefore displaces only its own logs.
    """
    excess = []
    newest_first: dict[str, dict[str, list[ArchivedFile]]] = {}
    namespace_bytes: Counter[str] = Counter()
    for file in sorted(files, reverse=True):
        if file.written_at < now - retention.age_s:
            excess.append(file.path)
        else:
            newest_first.setdefault(file.namespace, {}).setdefault(file.workload, []).append(file)
            namespace_bytes[file.namespace] += file.cost_bytes
    # For each namespace, a heap of its workloads: the largest first, and then the oldest.
    heaps = {
        namespace: sorted(
            (-sum(file.cost_bytes for file in kept), kept[-1].written_at, workload)
            for workload, kept in workloads.items()
        )
        for namespace, workloads in newest_first.items()
    }
    total_bytes = namespace_bytes.total()
    while total_bytes > retention.size_bytes:
        namespace = max(namespace_bytes, key=namespace_bytes.__getitem__)
        rank, _, workload = heapq.heappop(heaps[namespace])
        kept = newest_first[namespace][workload]
        file = kept.pop()
        if kept:
            entry = rank + file.cost_bytes, kept[-1].written_at, workload
            heapq.heappush(heaps[namespace], entry)
        namespace_bytes[namespace] -= file.cost_bytes
        total_bytes -= file.cost_bytes
        excess.append(file.path)
    return excess
