"""Errors raised by the Raft core and its storage.

- A `StorageError` means that the log cannot serve an index. The core or its caller handles it.
- A `ProposalDroppedError` means that a proposal was rejected and nothing changed.
- A `RaftPanic` means a state that no correct run reaches, such as a lost log, another cluster's log
  or a buggy caller. The process must exit, because continuing could lose acknowledged data.

Pure module: no I/O, clock or randomness.
"""


class RaftPanic(Exception):  # noqa: N818  # tells the process to stop; it is not an error to handle
    """An invariant is violated. The process must exit without writing or sending anything more."""


class StorageError(Exception):
    """The log cannot serve the request."""


class CompactedError(StorageError):
    """The index precedes the first retained entry: it was compacted into a snapshot."""

    def __init__(self) -> None:
        super().__init__("a snapshot has replaced that entry")


class UnavailableError(StorageError):
    """The index is beyond the last entry."""

    def __init__(self) -> None:
        super().__init__("the log ends before that entry")


class SnapshotUnavailableError(StorageError):
    """No snapshot is available yet. Retry later."""

    def __init__(self) -> None:
        super().__init__("no snapshot is ready yet")


class SnapshotOutOfDateError(StorageError):
    """A newer snapshot is already in place."""

    def __init__(self) -> None:
        super().__init__("a newer snapshot is already in place")


class ProposalDroppedError(Exception):
    """The member does not lead, is transferring leadership, or has too much uncommitted. Retry."""

    def __init__(self) -> None:
        super().__init__("this member cannot take a proposal now")
