"""The linearizable reads that wait on a Raft leader (dissertation 6.4).

Reads are confirmed in numbered rounds. A round takes all reads that have arrived, and the commit
index of that moment. Heartbeats carry the number of the latest round, and a peer that returns it
shows that it followed this leader after all of those reads had arrived.

Pure module: no I/O, clock or randomness.
"""

from collections import deque
from typing import Final, NamedTuple

from holdfast.control.raft.messages import RaftMessage

READS_MAX: Final = 16384
"""The most reads that wait on a leader. Further ones are dropped, and their senders retry."""
_NUMBER_BYTES: Final = 8


class ReadRound(NamedTuple):
    """Reads that are confirmed together."""

    number: int
    commit: int
    """The index that must be applied before the reads are served."""
    requests: list[RaftMessage]


class ReadRounds:
    """The unanswered reads of one leader."""

    __slots__ = ("_count", "arrived", "latest", "open")

    def __init__(self) -> None:
        self.arrived: list[RaftMessage] = []  # the requests for the next round
        self.open: deque[ReadRound] = deque()
        self.latest = 0  # the number of the latest round
        self._count = 0

    def add(self, request: RaftMessage) -> bool:
        """Keep a request for the next round. Return False if too many are waiting."""
        if self._count >= READS_MAX:
            return False
        self._count += 1
        self.arrived.append(request)
        return True

    def begin(self, commit: int) -> None:
        """Begin a round with the requests that have arrived."""
        self.latest += 1
        self.open.append(ReadRound(self.latest, commit, self.arrived))
        self.arrived = []

    def finish(self, number: int) -> list[ReadRound]:
        """Remove and return the rounds up to `number`."""
        finished = []
        while self.open and self.open[0].number <= number:
            finished.append(self.open.popleft())
            self._count -= len(finished[-1].requests)
        return finished

    def context(self) -> bytes:
        """Return what a heartbeat must carry, which is nothing if no round is open."""
        return self.latest.to_bytes(_NUMBER_BYTES, "little") if self.open else b""

    def number_in(self, context: bytes) -> int:
        """Return the round that a heartbeat's response confirms, or 0 if it names none."""
        number = int.from_bytes(context, "little")
        return number if len(context) == _NUMBER_BYTES and number <= self.latest else 0
