"""Watch clients of simulated control nodes, which reconnect and resume when their stream fails.

A stream delivers pages (batches of events) in order. If a page is lost, the member ends the stream
and the client times out. The client resumes after its last revision on a random member, and starts
again from the initial state if that revision is compacted.

`Stage` holds the run's shared state, and a `Host` is a simulated process. `network.carry` runs a
callback at the other end of a link; `whole=True` keeps the order, as TCP does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from holdfast.api.errors import ApiError, Reason
from holdfast.control.cache import EventBatch
from tests.sim.history import Page, Seen, Watch
from tests.sim.whole.member import Member
from tests.sim.whole.plan import SAFETY_S
from tests.sim.whole.stage import Stage
from tests.sim.whole.world import Host

TIMEOUT_BOOKMARKS = 4
"""The number of silent bookmark intervals after which a stream counts as dead."""


class WatchClient:
    """A watch that lasts the whole run, over many connections."""

    def __init__(
        self, stage: Stage, members: Mapping[int, Member], host: Host, number: int, resource: str
    ) -> None:
        self._stage = stage
        self._members = members
        self._host = host
        self._number = number
        self._resource = resource
        self._rng = stage.world.streams[f"watcher {number}"]
        self._slow_s = 0.8 if stage.plan.slow_watchers and self._rng.random() < 0.5 else 0.0
        self._refusing: set[int] = set()  # the members that have refused a connection
        self.reached = 0  # the revision after which the next connection resumes
        self.terminating = False

    async def run(self) -> None:
        """Watch and reconnect until stopped."""
        while not self.terminating:
            member = self._choose_member()
            watch = self._stage.history.connect(self._resource, self.reached, member)
            if self.reached:
                self._stage.counts["watch resumed"] += 1
            stream = Stream(self._stage, self._members, self._host, self._number)
            try:
                await self._receive_pages(stream, watch)
            except TimeoutError:
                self._stage.counts["watch timed out"] += 1
            except ApiError as error:
                self._record_error(error, watch)
            finally:
                stream.close(member)
            await asyncio.sleep(0.05 + self._rng.random() * 0.3)

    def _choose_member(self) -> int:
        """Return a random member, which may have been removed from the cluster.

        Once the faults have ended, try each member before trying one again. Otherwise a series of
        draws of removed members would fail the liveness check of a healthy cluster.
        """
        started = [ident for ident, member in self._members.items() if member.starts]
        if self._stage.world.now < SAFETY_S or self._refusing.issuperset(started):
            self._refusing.clear()
        return self._rng.choice([ident for ident in started if ident not in self._refusing])

    def _record_error(self, error: ApiError, watch: Watch) -> None:
        if error.reason == Reason.EXPIRED:
            self._stage.counts["watch at a compacted revision"] += 1
            watch.expired = True
            self.reached = 0
        elif error.reason == Reason.TIMEOUT:
            self._stage.counts["watch at a future revision"] += 1
        else:
            self._refusing.add(watch.member)

    async def _receive_pages(self, stream: Stream, watch: Watch) -> None:
        silence_s = max(2.0, TIMEOUT_BOOKMARKS * self._stage.plan.bookmark_s)
        stream.open(watch.member, self._resource, watch.after, self._slow_s)
        while not self.terminating:
            async with asyncio.timeout(silence_s):
                page = await stream.next()
            watch.pages.append(page)
            if page.revision:
                self.reached = page.revision
            if self._rng.random() < 0.05:
                self._choose_resume_point(page)
                return

    def _choose_resume_point(self, page: Page) -> None:
        """Prepare to disconnect, usually setting the resume point to a revision inside the page.

        That checks that the rest of a commit arrives on the next connection.
        """
        revisions = [
            event.revision for event in page.events if event.key is not None and page.revision
        ]
        if revisions and self._rng.random() < 0.7:
            self.reached = self._rng.choice(revisions)
            if self.reached < page.revision:
                self._stage.counts["watch resumed inside a commit"] += 1


class Stream:
    """One watch connection, which delivers pages in order or an error."""

    def __init__(
        self, stage: Stage, members: Mapping[int, Member], host: Host, number: int
    ) -> None:
        self._stage = stage
        self._members = members
        self._host = host
        self._number = number
        self._arrived: asyncio.Queue[Page | ApiError] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = None
        self._closed = False

    def open(self, member: int, resource: str, after: int, slow_s: float) -> None:
        """Start the watch on a member, which waits up to `slow_s` seconds after each page."""

        def arrive() -> None:
            target = self._members[member]
            if target.host is None or target.hub is None or self._closed:
                self._respond(member, ApiError(Reason.UNAVAILABLE, "the member is not running"))
                return
            work = self._serve(target, resource, after, slow_s)
            self._task = self._stage.world.spawn(target.host, work)

        self._stage.network.carry(self._number, member, arrive, whole=True)

    async def next(self) -> Page:
        """Return the next page, or raise ApiError."""
        response = await self._arrived.get()
        if isinstance(response, ApiError):
            raise response
        return response

    def close(self, member: int) -> None:
        """Close the stream, and cancel it on the member if the member is reachable."""
        self._closed = True

        def cancel() -> None:
            if self._task is not None and not self._task.done():
                self._task.get_loop().call_soon(self._task.cancel)

        self._stage.network.carry(self._number, member, cancel, whole=True)

    async def _serve(self, member: Member, resource: str, after: int, slow_s: float) -> None:
        """Serve the watch in the member's process."""
        assert member.hub
        rng = self._stage.world.streams["slow watchers"]
        try:
            await member.admit()
            watcher = member.hub.watch(resource, after=after)
        except ApiError as error:
            self._respond(member.id, error)
            return
        try:
            while True:
                page = _page(await watcher.next())
                if not self._respond(member.id, page):
                    return
                if slow_s:
                    await asyncio.sleep(rng.random() * slow_s)
        except ApiError as error:
            self._respond(member.id, error)
        finally:
            watcher.close()

    def _respond(self, member: int, response: Page | ApiError) -> bool:
        loop, arrived = self._host.loop, self._arrived
        return self._stage.network.carry(
            member,
            self._number,
            lambda: loop.call_soon(arrived.put_nowait, response) and None,
            whole=True,
        )


def _page(batch: EventBatch) -> Page:
    events = [Seen(event.type, event.revision, event.key, event.data) for event in batch.events]
    return Page(events, batch.revision)
