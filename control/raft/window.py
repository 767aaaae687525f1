"""Limit the work that has begun on consecutive parts of the Raft log and has not finished.

One mechanism bounds the appends in flight to a peer, the proposals that a leader has not applied,
and the entries that the state machine is applying.

Pure module: no I/O, clock or randomness.
"""

from collections import deque

from holdfast.control.raft.messages import NO_LIMIT


class ByteWindow:
    """Unfinished batches of entries, in log order.

    The byte limit is soft: the batch that reaches it may exceed it, so no entry is ever too large.
    """

    __slots__ = ("batches", "batches_max", "bytes_max", "used_bytes")

    def __init__(self, bytes_max: int, batches_max: int = NO_LIMIT) -> None:
        self.bytes_max = bytes_max
        self.batches_max = batches_max
        self.batches: deque[tuple[int, int]] = deque()  # (last index, size in bytes)
        self.used_bytes = 0

    @property
    def has_room(self) -> bool:
        """Whether another batch may begin."""
        return self.used_bytes < self.bytes_max and len(self.batches) < self.batches_max

    def begin(self, last_index: int, size_bytes: int) -> None:
        """Count a batch that ends at `last_index`."""
        self.batches.append((last_index, size_bytes))
        self.used_bytes += size_bytes

    def finish(self, index: int) -> None:
        """Stop counting the batches that end at or before `index`."""
        batches = self.batches
        while batches and batches[0][0] <= index:
            self.used_bytes -= batches.popleft()[1]
