"""Clients that keep a copy of the objects with the real `Reflector`, over the simulated network."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from holdfast.api.client.events import Event, EventType
from holdfast.api.client.reflector import Reflector
from holdfast.api.errors import ApiError, Reason
from tests.sim.history import Seen
from tests.sim.whole.member import Member
from tests.sim.whole.stage import Stage
from tests.sim.whole.watchers import TIMEOUT_BOOKMARKS, Stream
from tests.sim.whole.world import Host

RESOURCE = "things"


class _Metadata(NamedTuple):
    name: str
    resourceVersion: str  # noqa: N815
    namespace: str = ""
    uid: str = ""


class _Thing(NamedTuple):
    metadata: _Metadata
    value: bytes


class Mirror:
    """A reflector, and the part of `Client` that it uses.

    With `knows_rewinds` false, it learns only that a watch has expired, like client-go and the
    released agents. While `is_away` is set, it reaches no member.
    """

    def __init__(
        self,
        stage: Stage,
        members: Mapping[int, Member],
        host: Host,
        number: int,
        *,
        knows_rewinds: bool,
    ) -> None:
        self.number = number
        self.is_away = False
        self.values: dict[str, bytes] = {}
        """The objects, as the reported events have built them."""
        self._stage, self._members, self._host = stage, members, host
        self._knows_rewinds = knows_rewinds
        self._rng = stage.world.streams[f"mirror {number}"]
        client: Any = self
        self.reflector = Reflector(client, RESOURCE, on_batch=self._apply)

    def _apply(self, batch: list[Event]) -> None:
        for event in batch:
            if event.type is EventType.DELETED:
                self.values.pop(event.object.metadata.name, None)
            else:
                self.values[event.object.metadata.name] = event.object.value

    async def watch(self, resource: str, after: int, **_: object) -> AsyncIterator[list[Event]]:
        """Watch on a random member, until the stream fails or the client goes away."""
        while self.is_away:  # noqa: ASYNC110  # The clock is virtual.
            await asyncio.sleep(0.5)
        member = self._rng.choice([*self._members])
        stream = Stream(self._stage, self._members, self._host, self.number)
        stream.open(member, resource, after, 0.0)
        try:
            while not self.is_away:
                async with asyncio.timeout(max(4, TIMEOUT_BOOKMARKS * self._stage.plan.bookmark_s)):
                    page = await stream.next()
                yield [*map(_event, page.events)]
        except TimeoutError:
            raise ApiError(Reason.UNAVAILABLE, "the member is silent") from None
        except ApiError as error:
            self._stage.counts["watch at a lost revision"] += error.is_history_lost
            raise error if self._knows_rewinds else replace(error, causes=()) from None
        finally:
            stream.close(member)


def _event(seen: Seen) -> Event:
    if seen.key is None:
        return Event(EventType.BOOKMARK, seen.revision, None)
    thing = _Thing(_Metadata(seen.key.name, str(seen.revision)), seen.value or b"")
    return Event(EventType[seen.type.name], seen.revision, thing)
