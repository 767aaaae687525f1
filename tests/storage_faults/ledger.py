"""Checks the commits that PostgreSQL acknowledged.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import NamedTuple


class AcknowledgedCommit(NamedTuple):
    """One inserted row. The times are from the test's monotonic clock."""

    row: int
    machine: str
    server: str
    """When the PostgreSQL server started, which tells it from its predecessors."""
    began_at: float
    acknowledged_at: float


def lost(commits: Iterable[AcknowledgedCommit], stored: Set[int]) -> list[AcknowledgedCommit]:
    """Return the commits whose rows are missing."""
    return [commit for commit in commits if commit.row not in stored]


def by_replaced_servers(commits: Iterable[AcknowledgedCommit]) -> list[AcknowledgedCommit]:
    """Return the commits that began after their server's successor had acknowledged its first.

    A late acknowledgement alone is correct: a machine may be paused just before it answers.
    """
    replaced_at: dict[str, float] = {}
    newest, late = "", []
    for commit in sorted(commits, key=lambda commit: commit.acknowledged_at):
        if commit.server in replaced_at:
            late += [commit] if commit.began_at > replaced_at[commit.server] else []
        elif commit.server != newest:
            replaced_at[newest], newest = commit.acknowledged_at, commit.server
    return late
