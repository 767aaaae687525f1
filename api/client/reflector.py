"""`Reflector`, which keeps a local copy of one resource current, like client-go's reflector.

It starts with a watch that lists the existing objects and continues with their changes. After a
disconnect it resumes from the last revision. If that has been compacted, it lists again and reports
the differences. So it does if the cluster has gone back to before that revision. With
`latest_only`, it also does so if the server finds that cheaper. Retries use exponential backoff
with jitter. The node agent and netproxy use it.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from contextlib import aclosing
from typing import Any

import structlog

from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.client import Client
from holdfast.api.client.events import Event, EventType
from holdfast.api.errors import ApiError, Reason

STABLE_S = 5.0
"""A watch that lasts this long resets the backoff."""

Key = tuple[str, str]
OnBatch = Callable[[list[Event]], None]
log = structlog.get_logger()


class Reflector:
    """Mirrors a resource in `objects`, and reports each change to `on_batch`.

    Run `run` as a task, and cancel the task to stop. `on_batch` receives batches of ADDED, MODIFIED
    and DELETED events in order, without bookmarks. It is synchronous, and an exception from it ends
    `run`. The other arguments are those of `Client.watch`.

    - `objects` maps (namespace, name) to the latest message.
    - `synced` is an event that is set once the initial list has been delivered.
    - `connected` is true while a watch is established.
    - `on_rewind` is called when the cluster turns out to have gone back in time, before the list.
    """

    def __init__(
        self,
        client: Client,
        resource: str,
        *,
        on_batch: OnBatch,
        namespace: str = "",
        labels: str = "",
        fields: str = "",
        latest_only: bool = False,
    ) -> None:
        self.objects: dict[Key, Any] = {}
        self.synced = asyncio.Event()
        self.connected = False
        self.on_rewind: Callable[[], None] = lambda: None
        self._is_rewound = False  # true from such an error until the next list is complete
        self._client = client
        self._resource = resource
        self._on_batch = on_batch
        self._selection = {"namespace": namespace, "labels": labels, "fields": fields}
        self._latest_only = latest_only
        self._revision = 0
        self._expired_revision = 0  # A list before this revision would undo delivered changes.
        # Collects the initial list while it arrives. None once it is complete.
        self._initial_objects: dict[Key, Any] | None = None

    @property
    def revision(self) -> int:
        """The revision up to which all changes were delivered, or 0 before the initial list."""
        return self._revision or self._expired_revision

    async def run(self) -> None:
        """Watch and reconnect until cancelled, or until `on_batch` raises."""
        backoff = JitteredBackoff()
        loop = asyncio.get_running_loop()
        while True:
            started_at = loop.time()
            try:
                await self._watch_once()
            except ApiError as error:
                self._handle_error(error)
            self.connected = False
            if loop.time() - started_at >= STABLE_S:
                backoff.reset()
            await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311

    async def _watch_once(self) -> None:
        self._initial_objects = {} if self._revision == 0 else None
        batches = self._client.watch(
            self._resource,
            after=self._revision,
            latest_only=self._latest_only,
            may_relist=self._latest_only,  # a list skips intermediate states too
            **self._selection,
        )
        async with aclosing(batches):  # type: ignore[type-var]
            async for batch in batches:
                self.connected = True
                self._apply_batch(batch)

    def _handle_error(self, error: ApiError) -> None:
        log.info("watch ended", resource=self._resource, reason=error.reason, why=error.message)
        if error.reason is Reason.EXPIRED:
            self._expired_revision = self.revision
            self._revision = 0
        if error.is_history_lost:
            self._is_rewound = True
            self.on_rewind()

    def _apply_batch(self, batch: list[Event]) -> None:
        """Apply a batch of watch events to `objects`, and report the changes to `on_batch`."""
        events = []
        for event in map(self._transform, batch):
            if self._initial_objects is not None:
                events += self._handle_list_event(event)
            elif event.type is not EventType.BOOKMARK:
                events += self._remember(event)
        if self._initial_objects is None and batch:
            self._revision = batch[-1].revision
        if events:
            self._on_batch(events)
        if self._initial_objects is None:
            self.synced.set()

    def _transform(self, event: Event) -> Event:
        """Return the event to keep and report, like client-go's transform function.

        A subclass can replace the object by a smaller one, whose `metadata` has the namespace,
        name, uid and resourceVersion.
        """
        return event

    def _handle_list_event(self, event: Event) -> list[Event]:
        """Collect an event of the initial list, and return the changes to report.

        There are none until the closing bookmark, when the list is compared with `objects`.
        """
        assert self._initial_objects is not None
        if event.type is not EventType.BOOKMARK:
            self._initial_objects[key_of(event.object)] = event.object
            return []
        if event.revision < self._expired_revision and not self._is_rewound:
            raise ApiError(Reason.UNAVAILABLE, "the control node has not caught up yet")
        events = difference(
            self.objects, self._initial_objects, event.revision, is_rewound=self._is_rewound
        )
        self._is_rewound = False
        self.objects, self._initial_objects = self._initial_objects, None
        return events

    def _remember(self, event: Event) -> list[Event]:
        """Apply a change, and return the events to report.

        A store without epochs cannot always tell that it was rewound. An object of the lost history
        is then never deleted, and its namesake is the first sign of that.
        """
        key = key_of(event.object)
        if event.type is EventType.DELETED:
            self.objects.pop(key, None)
            return [event]
        old, self.objects[key] = self.objects.get(key), event.object
        if old is None or old.metadata.uid == event.object.metadata.uid:
            return [event]
        return difference({key: old}, {key: event.object}, event.revision)


def key_of(message: Any) -> Key:
    """Return an object's (namespace, name)."""
    return message.metadata.namespace, message.metadata.name


def difference(
    before: dict[Key, Any], after: dict[Key, Any], revision: int, *, is_rewound: bool = False
) -> list[Event]:
    """Return the events that transform the objects `before` into the objects `after`.

    An object whose UID changed is reported as deleted and then added. Deletions get `revision`.
    With `is_rewound`, an equal resourceVersion does not prove that an object is unchanged.
    """
    events = []
    for key, old in before.items():
        new = after.get(key)
        if new is None or new.metadata.uid != old.metadata.uid:
            events.append(Event(EventType.DELETED, revision, old))
    for key, new in after.items():
        old = before.get(key)
        object_revision = int(new.metadata.resourceVersion or 0)
        if old is None or old.metadata.uid != new.metadata.uid:
            events.append(Event(EventType.ADDED, object_revision, new))
        elif old.metadata.resourceVersion != new.metadata.resourceVersion or (
            is_rewound and old != new
        ):
            events.append(Event(EventType.MODIFIED, object_revision, new))
    return events
