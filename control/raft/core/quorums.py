"""The one rule by which a Raft group decides: what a majority of its voters has reached, holds.

While the configuration is joint, that takes a majority of the old voters and one of the new voters
(dissertation 4.3). Learners never count. Commits, elections, reads and the leader's check of its
quorum differ only in what they measure.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable

from holdfast.control.raft.messages import ConfState


def agreed(conf: ConfState, measure: Callable[[int], int]) -> int:
    """Return the highest value that a quorum has reached, given the value of each voter's ID.

    If the values are booleans, the result is whether a quorum has True. Without voters, it is 0.
    """
    if not conf.voters:
        return 0
    value = _of_majority(conf.voters, measure)
    if conf.voters_outgoing:
        return min(value, _of_majority(conf.voters_outgoing, measure))
    return value


def _of_majority(voters: tuple[int, ...], measure: Callable[[int], int]) -> int:
    # A majority is at or above the lower median.
    return sorted(map(measure, voters))[(len(voters) - 1) // 2]
