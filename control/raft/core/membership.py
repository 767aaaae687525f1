"""Compute the configuration of a Raft group after a membership change (dissertation 4.1, 4.3).

A configuration is a `ConfState`, the same value that snapshots store. It takes effect on a member
when that member applies the change. Any two successive configurations have overlapping quorums:
either they differ by one voter, or one of them is joint.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Iterable

from holdfast.control.raft.changes import ConfChangeSingle, ConfChangeType, ConfChangeV2
from holdfast.control.raft.messages import NONE, ConfState


class ConfChangeError(Exception):
    """The change does not fit the configuration, or the configuration is impossible."""


def members_of(conf: ConfState) -> tuple[int, ...]:
    """Return the IDs of all members that receive the log, ascending."""
    return _ascending((*conf.voters, *conf.voters_outgoing, *conf.learners))


def is_voter(conf: ConfState, member: int) -> bool:
    """Return whether a member counts towards a quorum."""
    return member in conf.voters or member in conf.voters_outgoing


def changed(conf: ConfState, change: ConfChangeV2) -> ConfState:
    """Return the configuration after a change, or raise ConfChangeError."""
    if change.leaves_joint:
        if not conf.voters_outgoing:
            raise ConfChangeError("there is no joint configuration to leave")
        return _arrange(conf.voters, (*conf.learners, *conf.learners_next))
    if conf.voters_outgoing:
        raise ConfChangeError("the group must first leave its joint configuration")
    target = desired(conf, change.changes)
    if not change.enters_joint:
        return target
    if not conf.voters:
        raise ConfChangeError("a group without voters cannot enter a joint configuration")
    return _arrange(target.voters, target.learners, conf.voters, change.auto_leave)


def desired(conf: ConfState, changes: Iterable[ConfChangeSingle]) -> ConfState:
    """Return the configuration at which changes aim. Raise ConfChangeError if it has no voter."""
    # The latest request about a member decides, and its present role counts as the first.
    requests = dict.fromkeys(conf.voters, ConfChangeType.ADD_NODE)
    requests |= dict.fromkeys(conf.learners, ConfChangeType.ADD_LEARNER_NODE)
    requests |= {
        member: kind
        for kind, member in changes
        if member != NONE and kind != ConfChangeType.UPDATE_NODE
    }
    voters = [each for each, kind in requests.items() if kind == ConfChangeType.ADD_NODE]
    learners = [each for each, kind in requests.items() if kind == ConfChangeType.ADD_LEARNER_NODE]
    if not voters:
        raise ConfChangeError("the change would leave no voter")
    return _arrange(voters, learners)


def checked(conf: ConfState) -> ConfState:
    """Return a stored configuration with sorted IDs. Raise ConfChangeError if it is impossible."""
    voters, learners, outgoing, learners_next = map(_ascending, conf[:4])
    arranged = _arrange(voters, (*learners, *learners_next), outgoing, conf.auto_leave)
    if arranged != (voters, learners, outgoing, learners_next, conf.auto_leave):
        raise ConfChangeError(f"{conf} contradicts itself")
    if members_of(arranged) and not voters:
        raise ConfChangeError(f"{conf} has no voter")
    return arranged


def _arrange(
    voters: Iterable[int],
    learners: Iterable[int],
    outgoing: tuple[int, ...] = (),
    auto_leave: bool = False,
) -> ConfState:
    """Return a configuration. An outgoing voter becomes a learner only once it stops voting."""
    incoming = _ascending(voters)
    others = [member for member in _ascending(learners) if member not in incoming]
    return ConfState(
        voters=incoming,
        learners=tuple(member for member in others if member not in outgoing),
        voters_outgoing=outgoing,
        learners_next=tuple(member for member in others if member in outgoing),
        auto_leave=auto_leave and bool(outgoing),
    )


def _ascending(members: Iterable[int]) -> tuple[int, ...]:
    return tuple(sorted(set(members)))
