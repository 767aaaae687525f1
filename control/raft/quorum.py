"""Raft quorum arithmetic: the committed index and the result of a vote.

A decision needs a majority of the voters. During a joint configuration (Raft dissertation §4.3) it
needs a majority of both the old and the new voters. These rules exist only here; the progress
tracker and ReadIndex use them.

Both questions have one answer: the highest value that a majority has reached. An election is won if
that is a granted vote, and lost if it is a rejection.

A `MajorityConfig` without voters commits everything and wins every vote, so a joint configuration
with an empty outgoing half behaves like its incoming half alone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple, Self

INDEX_MAX = 2**64 - 1
"""The committed index of a `MajorityConfig` without voters. It is higher than any real index."""


class VoteResult(StrEnum):
    """The state of an election, given the votes received so far."""

    PENDING = "pending"
    """The outstanding votes can still decide it either way."""
    LOST = "lost"
    """A majority can no longer be reached."""
    WON = "won"
    """A majority granted the vote."""


class MajorityConfig(tuple[int, ...]):
    """A set of voters that decides by majority, as sorted and unique member IDs."""

    __slots__ = ()

    def __new__(cls, ids: Iterable[int] = ()) -> Self:
        """Sort the IDs and remove duplicates."""
        return super().__new__(cls, sorted(dict.fromkeys(ids)))

    def committed_index(self, acked: Callable[[int], int | None]) -> int:
        """Return the highest index that a majority has acknowledged.

        `acked` returns a voter's acknowledged index, or None if it is unknown. The result is 0 if
        no majority has acknowledged anything, and INDEX_MAX if there are no voters.
        """
        count = len(self)
        if not count:
            return INDEX_MAX
        indexes = sorted([acked(voter) or 0 for voter in self])
        return indexes[(count - 1) // 2]

    def vote_result(self, votes: Mapping[int, bool]) -> VoteResult:
        """Return the election result for the `votes` received. Votes of non-members are ignored."""
        return _result(self.committed_index(_ranks(votes)))


class JointConfig(NamedTuple):
    """The voters of a group: one majority, or two while it changes (joint consensus)."""

    incoming: MajorityConfig = MajorityConfig()
    """The voters after the change. Outside a joint configuration, these are all the voters."""
    outgoing: MajorityConfig = MajorityConfig()
    """The voters before the change. Empty outside a joint configuration."""

    @property
    def is_joint(self) -> bool:
        """Whether a change is under way, so that both halves must agree."""
        return bool(self.outgoing)

    def ids(self) -> MajorityConfig:
        """Return the voters of either half, ascending."""
        if not self.outgoing:
            return self.incoming
        return MajorityConfig((*self.incoming, *self.outgoing))

    def has(self, member: int) -> bool:
        """Return whether the member votes in either half."""
        return member in self.incoming or member in self.outgoing

    def committed_index(self, acked: Callable[[int], int | None]) -> int:
        """Return the highest index that a majority of each half has acknowledged."""
        index = self.incoming.committed_index(acked)
        if not self.outgoing:
            return index
        return min(index, self.outgoing.committed_index(acked))

    def vote_result(self, votes: Mapping[int, bool]) -> VoteResult:
        """Return WON if both halves are won, LOST if either is lost, and otherwise PENDING."""
        return _result(self.committed_index(_ranks(votes)))


_RANKS = {False: 0, None: 1, True: 2}
"""A missing vote lies between a rejection and a grant, because it can become either."""


def _ranks(votes: Mapping[int, bool]) -> Callable[[int], int]:
    return lambda voter: _RANKS[votes.get(voter)]


def _result(rank: int) -> VoteResult:
    return (VoteResult.LOST, VoteResult.PENDING, VoteResult.WON)[min(rank, _RANKS[True])]
