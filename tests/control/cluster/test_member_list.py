"""Tests for the list of control nodes: notifying subscribers, promoting learners and removal.

`RegistryLab` is a registry (the API server's write path) on a real store and cache.
A member's "row" is its record in the store, with its name and addresses, which `announce` writes.
The last argument of `MemberStatus` is the fraction of the log that the member has. Setting
`group.member` to 99, an ID that is not in the list, simulates the removal of the local member.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from holdfast.control.cluster import member_list as module
from holdfast.control.cluster.member_list import MemberList
from holdfast.control.raft.shell.interfaces import MemberState
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember
from tests.support.async_waiting import until
from tests.support.registry import RegistryLab, registry_lab

Notifications = list[tuple[str, ...]]
"""The lists of API addresses that a subscriber has received, in order."""


class Group:
    """A Raft group for `MemberList`: a real one-member engine with additional fake learners."""

    def __init__(self, env: RegistryLab) -> None:
        self.engine = env.engine
        self.member = env.engine.member
        self.learners: dict[int, MemberStatus] = {}
        self.promoted: list[int] = []
        self.moved = asyncio.Event()  # Set when a learner is promoted.

    def members(self) -> list[MemberStatus]:
        return [*self.engine.members(), *self.learners.values()]

    def watch(self, watch: Callable[[MemberState], None]) -> None:
        self.engine.watch(watch)

    async def announce(self, member: RaftMember) -> None:
        await self.engine.announce(member)

    async def promote_member(self, member: int) -> None:
        self.promoted.append(member)
        del self.learners[member]
        self.moved.set()


@asynccontextmanager
async def running_member_list(path: Path) -> AsyncIterator[tuple[Group, MemberList, Notifications]]:
    """Yield the Raft group, its `MemberList` running as leader, and the notifications received."""
    async with registry_lab(path) as cluster:
        group = Group(cluster)
        local_member = RaftMember(group.member, "control-1", "p:1", ("h:1", "h2:1"))
        member_list, notified = MemberList(group, cluster.cache, local_member), []
        member_list.subscribe(notified.append)
        leading = asyncio.create_task(member_list.lead())
        yield group, member_list, notified
        leading.cancel()
        await asyncio.gather(leading, return_exceptions=True)


async def wait_for_notifications(notified: Notifications, count: int) -> None:
    await until(lambda: len(notified) >= count, most_s=5)


async def test_leader_writes_its_own_row(tmp_path: Path) -> None:
    async with running_member_list(tmp_path) as (group, _, notified):
        await wait_for_notifications(notified, 1)
        await until(lambda: group.engine.members()[0].member.peer, most_s=5)
        assert group.engine.members()[0].member.endpoints == ("h:1", "h2:1")
        assert notified == [("h:1", "h2:1")], "the local addresses are sent before any row exists"


async def test_own_outdated_row_is_never_published(tmp_path: Path) -> None:
    """After a restart with other flags, subscribers must see only the new address."""
    async with registry_lab(tmp_path) as cluster:
        group, notified = Group(cluster), []
        await group.announce(RaftMember(group.member, "old", "p:9", ("old:9",)))
        member_list = MemberList(
            group, cluster.cache, RaftMember(group.member, "new", "p:1", ("new:1",))
        )
        member_list.subscribe(notified.append)
        await member_list.announce()
        assert notified == [("new:1",)]
        assert group.engine.members()[0].member.name == "new"


async def test_subscribers_are_notified_of_changes(tmp_path: Path) -> None:
    async with running_member_list(tmp_path) as (group, _, notified):
        other = RaftMember(7, "control-2", "q:1", ("i:1",))
        group.learners[7] = MemberStatus(other, MemberRole.LEARNER, False, 0.0)
        await group.engine.announce(other)
        await wait_for_notifications(notified, 2)
        assert notified[-1] == ("h:1", "h2:1", "i:1")


async def test_learners_are_promoted_when_they_have_caught_up(tmp_path: Path) -> None:
    async with running_member_list(tmp_path) as (group, _, _notified):
        slow = MemberStatus(RaftMember(7, "slow", "q:1"), MemberRole.LEARNER, False, 0.89)
        group.learners = {
            7: slow,
            8: replace(slow, member=RaftMember(8, "fast", "r:1"), matched=0.9),
        }
        await group.engine.announce(slow.member)  # As a membership change would.
        await asyncio.wait_for(group.moved.wait(), 5)
        assert group.promoted == [8]
        group.moved.clear()
        group.learners[7] = replace(slow, matched=1.0)
        await asyncio.wait_for(group.moved.wait(), 20 * module.POLL_S)
        assert group.promoted == [8, 7]


async def test_member_missing_from_the_list_counts_as_removed(tmp_path: Path) -> None:
    async with running_member_list(tmp_path) as (group, member_list, _):
        assert not member_list.removed
        group.member = 99
        assert member_list.removed


async def test_reported_removal_notifies_subscribers_immediately(tmp_path: Path) -> None:
    """A removed member receives no more entries, so its own log may never record the removal."""
    async with running_member_list(tmp_path) as (group, member_list, notified):
        await wait_for_notifications(notified, 1)
        group.learners[7] = MemberStatus(
            RaftMember(7, "other", "q:1", ("i:1",)), MemberRole.VOTER, True, 1
        )
        group.engine.report_removed()
        assert notified == [("h:1", "h2:1")], "no notification while the node is still a member"
        group.member = 99
        group.engine.report_removed()
        assert member_list.removed
        assert len(notified) == 2
