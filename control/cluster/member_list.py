"""Maintain the list of control nodes, and notify subscribers when their addresses change.

Each control node is a member of the Raft group. The leader updates its own entry in the list to
match its command-line flags, and promotes learners that have caught up. On every member,
subscribers receive the addresses of all control nodes, for example to pass them on to the connected
nodes or to write them to the administrator's kubeconfig.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Protocol

import structlog

from holdfast.api import release
from holdfast.api.client.endpoint import is_external
from holdfast.api.release import Release
from holdfast.control.rpc.members import addresses
from holdfast.control.store.engine import StoreError
from holdfast.control.store.replicated.members import (
    CAUGHT_UP_SHARE,
    RESOURCE,
    MemberRole,
    MemberStatus,
    RaftMember,
)

POLL_S = 0.2
"""How often a learner's progress is checked and a failed update is retried."""

log = structlog.get_logger()

AddressListener = Callable[[tuple[str, ...]], None]
"""Receives the mutual TLS addresses of all control nodes. It must not raise."""


class MembershipEngine(Protocol):
    """The membership operations that the list needs. `member` is this control node's ID."""

    @property
    def member(self) -> int: ...

    def members(self) -> list[MemberStatus]: ...

    # Registers the callback `watch` for leadership changes.
    def watch(self, watch: Callable[[Any], None]) -> None: ...

    async def announce(self, member: RaftMember) -> None:
        """Write a member's name and addresses to its entry in the list."""

    async def promote_member(self, member: int) -> None: ...


class MemberSource(Protocol):
    """Reports changes of the member list, like `Cache.subscribe`."""

    def subscribe(
        self, resource: str, callback: Callable[[list[Any]], None]
    ) -> Callable[[], None]: ...


class MemberList:
    """The member list on one control node. `local_member` is this node's desired entry."""

    def __init__(
        self, group: MembershipEngine, rows: MemberSource, local_member: RaftMember
    ) -> None:
        """`group` manages the membership, and `rows` reports changes of the stored entries."""
        self._group = group
        self._local_member = local_member
        self._listeners: list[AddressListener] = []
        self._published: tuple[str, ...] = ()
        self.size = len(group.members())
        """The number of control nodes. Any thread may read it."""
        self._changed = asyncio.Event()  # wakes `lead` when an entry changes
        rows.subscribe(RESOURCE, self._rows_changed)
        group.watch(self._on_leadership_change)

    @property
    def removed(self) -> bool:
        """Whether this control node has learned that it was removed from the cluster."""
        members = self._group.members()
        return bool(members) and all(member.member.id != self._group.member for member in members)

    def releases(self) -> list[Release]:
        """Return the Holdfast release of each control node, or 0.1.0 for one that reports none."""
        return [member.release or release.UNREPORTED for member in self._group.members()]

    def subscribe(self, listener: AddressListener) -> None:
        """Call a function with the addresses now, and again whenever they change."""
        self._listeners.append(listener)
        self._published = self.addresses()
        listener(self._published)

    async def announce(self) -> None:
        """Update this node's entry, because its name or addresses may have changed at a restart.

        Only the leader calls this. Raises StoreError.
        """
        await self._group.announce(self._local_member)

    async def set_endpoints(
        self, follower: RaftMember, endpoints: tuple[str, ...], peer: str = ""
    ) -> None:
        """Store a follower's addresses, so that clients know a new one before they need it.

        Only the leader calls this. Raises StoreError.
        """
        moved = replace(follower, endpoints=endpoints, peer=peer or follower.peer)
        if moved != follower:
            await self._group.announce(moved)

    async def lead(self) -> None:
        """Maintain the list until cancelled. Only the leader runs this."""
        while True:
            self._changed.clear()
            try:
                await self.announce()
                waiting = await self._promote(self._group.members())
            except StoreError as error:
                log.info("cannot update the member list", why=str(error))
                waiting = True
            if waiting:
                await asyncio.sleep(POLL_S)
            else:
                await self._changed.wait()

    async def _promote(self, members: Sequence[MemberStatus]) -> bool:
        """Promote the learners that have caught up, and return whether any are still catching up.

        `status.matched` is a learner's replication progress as a fraction.
        """
        waiting = False
        for status in members:
            if status.role is not MemberRole.LEARNER:
                continue
            if status.matched < CAUGHT_UP_SHARE:
                waiting = True
                continue
            await self._group.promote_member(status.member.id)
            log.info("member_votes", name=status.member.name)
        return waiting

    def addresses(self) -> tuple[str, ...]:
        """Return all addresses, using this node's actual ones even if its entry is outdated."""
        return addresses(self._members()) or self._local_member.endpoints

    def internal_addresses(self) -> tuple[str, ...]:
        """Like `addresses`, without the public ones that members have beside their first."""
        first = {address for status in self._members() for address in status.member.endpoints[:1]}
        return tuple(item for item in self.addresses() if item in first or not is_external(item))

    def _members(self) -> list[MemberStatus]:
        local = self._local_member
        return [
            replace(status, member=local) if status.member.id == local.id else status
            for status in self._group.members()
        ]

    def _rows_changed(self, _updates: Sequence[Any]) -> None:
        # Publish later, because a member's entry is applied just before the Raft configuration
        # change that it belongs to.
        asyncio.get_running_loop().call_soon(self._publish)

    def _on_leadership_change(self, _view: Any) -> None:
        if self.removed:
            self._publish()

    def _publish(self) -> None:
        self._changed.set()
        self.size = len(self._group.members())
        current = self.addresses()
        if current != self._published:
            self._published = current
            for listener in self._listeners:
                listener(current)
