"""Raise the version of the cluster's storage format once every control node supports a newer one.

The leader runs this. The version rises automatically and never goes back, and releases that do not
support it are rejected from then on. The leader therefore waits until all control nodes have
supported the new version for SETTLED_S. During that time, you can still roll any or all of them
back to the previous release. After `holdfast upgrade`, it waits for the administrator instead.

A control node announces its newest format in the metadata of its Raft streams, or with etcd in the
member list.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api import release
from holdfast.api.errors import ApiError
from holdfast.api.release import Release
from holdfast.control.store.engine import StoreError

if TYPE_CHECKING:
    from holdfast.control.migrations.objects import ObjectMigrator

SETTLED_S = 600.0
"""How long every control node must have supported a newer format before it is adopted."""
POLL_S = 10.0

log = structlog.get_logger()


class FormatUpgrader:
    """Raises the format on the leader, and repeats its migrations until they succeed.

    `members` returns the release of each control node. `on_raised` creates the objects that had to
    wait for the new format. While any of `holds` returns true, the format does not rise by itself.
    """

    def __init__(
        self,
        migrator: ObjectMigrator,
        members: Callable[[], Sequence[Release]],
        on_raised: Callable[[], Awaitable[None]] | None = None,
        holds: Sequence[Callable[[], bool]] = (),
    ) -> None:
        self._holds = holds
        self._on_raised = on_raised
        self._migrator = migrator
        self._members = members

    async def run(self, term: int) -> None:
        """Poll the members' releases until cancelled. Commits carry the leader's `term`."""
        clock = asyncio.get_running_loop().time
        last_lowest, stable_since = 0, 0.0
        while True:
            if (lowest := self._lowest()) != last_lowest or any(hold() for hold in self._holds):
                last_lowest, stable_since = lowest, clock()
            try:
                if clock() >= stable_since + SETTLED_S:
                    await self.raise_now(term)
                else:
                    await self._migrator.run_pending(term)
            except (ApiError, StoreError) as error:
                log.warning("format upgrade postponed", why=str(error))  # the next poll retries
            await asyncio.sleep(POLL_S)

    async def raise_now(self, term: int = 0) -> None:
        """Adopt the newest format that all control nodes support, and migrate the objects to it.

        Raises ApiError or StoreError.
        """
        if await self._migrator.raise_format(self._lowest(), term) and self._on_raised:
            await self._on_raised()
        await self._migrator.run_pending(term)

    def _lowest(self) -> int:
        return min((member.format for member in self._members()), default=release.FIRST)
