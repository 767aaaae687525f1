"""The members of the store's Raft group, and changes to the membership.

A member's name and addresses are an ordinary replicated row of the internal resource `~members`.
The Raft configuration determines which members vote. Each membership change is one log entry that
also updates the row. A removed member's row stays as a tombstone, so that its ID is never reused
and its calls are rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache

import orjson

from holdfast.api import build_info, release
from holdfast.api.release import Release
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import ConfChange, ConfChangeType, ConfState
from holdfast.control.raft.shell.driver import RaftDriver
from holdfast.control.store import formats, records
from holdfast.control.store.commands import ABSENT, ANY, Commit, Key, StoreWrite
from holdfast.control.store.engine import NotLeaderError, StoreError, UnknownOutcomeError
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.system.process import concurrency

RESOURCE = "~members"
CAUGHT_UP_SHARE = 0.9
"""The fraction of the committed log that a learner needs before it can be promoted."""
CHANGE_S = 10.0
"""The timeout of a membership change."""
TRANSFER_S = 3.0
"""The timeout of a requested leadership transfer."""
HAND_OVER_S = 1.0
"""The timeout of the leadership transfer at shutdown."""


class MemberRole(StrEnum):
    """A member's role in the Raft configuration."""

    VOTER = "voter"
    LEARNER = "learner"


@dataclass(frozen=True, slots=True)
class RaftMember:
    """A control node in the Raft group."""

    id: int
    name: str
    peer: str
    """The address at which other members reach it."""
    endpoints: tuple[str, ...] = ()
    """Its API endpoints, each as host:port."""
    removed: bool = False

    @property
    def key(self) -> Key:
        """The key of the member's row."""
        return member_key(self.id)

    def encode(self) -> bytes:
        """Return the value of the member's row."""
        fields = {"name": self.name, "peer": self.peer, "endpoints": self.endpoints}
        return orjson.dumps({**fields, "removed": True} if self.removed else fields)

    @staticmethod
    def decode(key: Key, value: bytes) -> RaftMember:
        """Decode a member's row."""
        fields = orjson.loads(value)
        endpoints = tuple(fields["endpoints"])
        removed = fields.get("removed", False)
        return RaftMember(int(key.name, 16), fields["name"], fields["peer"], endpoints, removed)


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of a member."""

    member: RaftMember
    role: MemberRole
    leads: bool
    """Whether the member is the leader."""
    matched: float
    """The fraction of the committed log that it has, or -1 if this node is not the leader."""
    release: Release | None = None
    """The Holdfast release that the member runs, or None if it has not connected yet."""
    replicating: bool = True
    """False if this node leads, and has lost contact with the member or is repairing its log."""
    match_index: int = 0
    """The index of the last entry that it is known to have, or 0 if this node is not the leader."""
    receives_snapshot: bool = False
    """Whether this node leads, and is sending it a snapshot."""


def successor(statuses: Iterable[MemberStatus]) -> MemberStatus | None:
    """Return the voter to which the leader should transfer leadership, if there is another one."""
    others = (status for status in statuses if status.role is MemberRole.VOTER and not status.leads)
    return max(others, key=lambda status: (status.replicating, status.matched), default=None)


@lru_cache(64)
def member_key(member: int) -> Key:
    """Return the key of a member's row."""
    return Key(RESOURCE, "", f"{member:016x}")


class RaftMembership:
    """Reads and changes the group's membership on behalf of one member."""

    def __init__(self, store: OpenStore, driver: RaftDriver, changed: Callable[[], None]) -> None:
        """`changed` is called once, when a peer first reports that this member was removed."""
        self._store = store
        self._driver = driver
        self._changed = changed
        self._removed_by_peers = False
        self._decoded: dict[int, tuple[bytes, RaftMember]] = {}  # by ID: raw and decoded row
        self._ids: tuple[ConfState | None, tuple[int, ...]] = (None, ())  # cached per configuration
        self._releases = {store.member: build_info.current()}  # of the members that have connected

    def known(self, member: int) -> RaftMember:
        """Return a member by ID. If it has no row, its name is the ID in hex and it has no address.

        The ID need not be in the Raft configuration.
        """
        row = self._store.state.row(member_key(member))
        if row is None:
            return RaftMember(member, f"{member:x}", "")
        value, decoded = self._decoded.get(member, (b"", None))
        if decoded is None or value is not row.value:
            decoded = RaftMember.decode(row.key, row.value)
            self._decoded[member] = row.value, decoded
        return decoded

    def ids(self) -> tuple[int, ...]:
        """Return the IDs of all members in the configuration, sorted."""
        conf = self._store.log.conf
        if conf is not self._ids[0]:  # cached, because every write needs it
            member_ids = (*conf.voters, *conf.voters_outgoing, *conf.learners, *conf.learners_next)
            self._ids = conf, tuple(sorted(dict.fromkeys(member_ids)))
        return self._ids[1]

    def mark_removed(self) -> None:
        """Record a peer's report that this member was removed, whatever its own log says."""
        if not self._removed_by_peers:
            self._removed_by_peers = True
            self._changed()

    def removed(self, member: int) -> bool:
        """Return whether this ID belongs to a removed member."""
        row = self._store.state.row(member_key(member))  # runs for every message from a peer
        return row is not None and self.known(member).removed

    def check_release(self, member: int, other: Release) -> str:
        """Record a peer's release. Return why it is incompatible, or an empty string."""
        self._releases[member] = other
        return release.incompatibility(other, formats.current(self._store.state.row))

    def statuses(self) -> list[MemberStatus]:
        """Return the status of each member, sorted by ID. Omit this member if it was removed."""
        conf, view = self._store.log.conf, self._driver.view
        voters, replicas = (*conf.voters, *conf.voters_outgoing), self._driver.replicas
        return [
            MemberStatus(
                self.known(member),
                MemberRole.VOTER if member in voters else MemberRole.LEARNER,
                member == view.leader,
                self._match_fraction(member),
                self._releases.get(member),
                member not in replicas or replicas[member].is_streaming,
                replicas[member].match if member in replicas else 0,
                member in replicas and replicas[member].pending_snapshot > 0,
            )
            for member in self.ids()
            if not (self._removed_by_peers and member == self._store.member)
        ]

    def _match_fraction(self, member: int) -> float:
        """Return the fraction of the committed log that a member has, or -1 if that is unknown."""
        replica = self._driver.replicas.get(member)
        if replica is None:
            return -1.0
        return min(1.0, replica.match / max(1, self._driver.committed))

    async def add(self, member: RaftMember) -> None:
        """Add a member as a learner. Raises StoreError or NotLeaderError."""
        if member.id in self.ids() or self.known(member.id).removed:
            raise StoreError(f"member {member.id:x} is or was in the group: ids cannot be reused")
        for status in self.statuses():
            other = status.member
            if other.name == member.name or (member.peer and other.peer == member.peer):
                raise StoreError(
                    f'member "{other.name}" at {other.peer} is in the group: remove it first, or '
                    "choose another name and address"
                )
        write = StoreWrite(member.key, member.encode(), ABSENT)
        await self._change(ConfChangeType.ADD_LEARNER_NODE, member.id, write)
        if member.id not in self._store.log.conf.learners:
            raise _busy()

    async def promote(self, member: int) -> None:
        """Promote a learner to a voter.

        Raises StoreError if the member is not a learner or has not caught up.
        """
        name = self._require(member)
        if member not in self._store.log.conf.learners:
            raise StoreError(f'member "{name}" is already a voter')
        matched = self._match_fraction(member)
        if matched < CAUGHT_UP_SHARE:
            raise StoreError(
                f'member "{name}" has {max(0, int(matched * 100))} % of the log: it needs '
                f"{int(CAUGHT_UP_SHARE * 100)} % to be promoted; try again later"
            )
        await self._change(ConfChangeType.ADD_NODE, member, None)
        if member not in self._store.log.conf.voters:
            raise _busy()

    async def remove(self, member: int) -> None:
        """Remove a member permanently, even if it is the leader. Raises StoreError."""
        name = self._require(member)
        conf = self._store.log.conf
        if conf.voters == (member,):
            raise StoreError(f'member "{name}" is the only voter: it cannot be removed')
        tombstone = replace(self.known(member), removed=True)
        await self._change(
            ConfChangeType.REMOVE_NODE, member, StoreWrite(tombstone.key, tombstone.encode(), ANY)
        )
        if member in self.ids():
            raise _busy()

    async def transfer(self, member: int) -> None:
        """Transfer leadership to a voter. Raise StoreError if it does not take over in time."""
        name = self._require(member)
        if member not in self._store.log.conf.voters:
            raise StoreError(f'member "{name}" is not a voter: it cannot become the leader')
        if not self._driver.view.leads:
            raise NotLeaderError("another control node is the leader")
        if self._driver.view.leader == member:
            return
        self._driver.transfer(member)
        try:
            async with concurrency.timeout(TRANSFER_S):
                await self._driver.wait_for_state(lambda view: view.leader == member)
        except TimeoutError:
            raise StoreError(
                f'member "{name}" did not become the leader in {TRANSFER_S:g} s'
            ) from None

    async def hand_over(self) -> None:
        """If this member is the leader, transfer leadership to its `successor`.

        Call this before stopping. It is best effort: if it fails, the others elect a leader later.
        """
        if self._driver.view.leads and (chosen := successor(self.statuses())):
            self._driver.transfer(chosen.member.id)
            with suppress(TimeoutError):
                async with concurrency.timeout(HAND_OVER_S):
                    await self._driver.wait_for_state(lambda view: not view.leads)

    def _require(self, member: int) -> str:
        """Return a member's name. Raise StoreError if it is not in the group."""
        if member not in self.ids():
            raise StoreError(f"there is no member {member:x} in the group")
        return self.known(member).name

    async def _change(self, kind: ConfChangeType, member: int, write: StoreWrite | None) -> None:
        """Propose a membership change, and wait until its log index is applied.

        The caller must check that the change took effect.
        """
        context = records.encode([Commit(b"", (write,))]) if write else b""
        try:
            index, _ = self._driver.propose_change(ConfChange(kind, member, context))
        except ProposalDroppedError:
            raise NotLeaderError("this control node is not the leader: try again") from None
        try:
            async with concurrency.timeout(CHANGE_S):
                await self._driver.wait_applied(index)
        except TimeoutError:
            raise UnknownOutcomeError(
                f"the membership change was not confirmed in {CHANGE_S:g} s: it may still happen"
            ) from None


def _busy() -> StoreError:
    return StoreError("another membership change is in progress: try again")


def is_sole_voter(conf: ConfState, member: int) -> bool:
    """Return whether `member` is the only voter."""
    return conf.voters == (member,) and not conf.voters_outgoing
