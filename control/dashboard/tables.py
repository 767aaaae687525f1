"""Live lists, of which the page receives only the rows in view.

A list in the cache's own order needs no state. One that is filtered or sorted keeps a `RowOrder`,
which is built once in time slices and then follows each change.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access import authorize, decide
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.audit import recording
from holdfast.control.cache import CacheEntry, CacheUpdate
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.ordering import RowOrder
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.selection import RequestSelection
from holdfast.system.process.concurrency import wait_for_event

WINDOW_ROWS_MAX = 200
CELL_CHARACTERS_MAX = 512
SEARCH_CHARACTERS_MAX = 256
ORDERED_ROWS_MAX = 1_000_000
"""The most objects in all filtered or sorted lists of a control node. Each takes about 200 B."""
CHANGED_KEYS_MAX = 20_000
"""If more objects have changed while the page did not read, the order is built again."""
INTERVAL_S = 0.1
"""The shortest time between two updates that changes cause."""
REFRESH_S = 10.0
"""How often an unchanged list is authorized and rendered again, for cells such as "3 (5m ago)"."""

_Namespaces = dict[str, None]
"""A sorted set of namespaces. The name "" stands for all of them."""


class TableQuery(NamedTuple):
    """Which objects a list has, and their order."""

    resource: str
    namespace: str
    label_selector: str
    field_selector: str
    search: str
    sort_column: int
    """An index into the kind's columns, or -1 for the order by namespace and name."""
    skips_cells: bool = False
    """Whether the search looks only at names and labels."""


class TableWindow(NamedTuple):
    """The part of a list that is in view."""

    offset: int
    limit: int
    descending: bool


def parse_table(fields: JsonFields) -> tuple[TableQuery, TableWindow]:
    """Parse the page's request. Raises ApiError."""
    query = TableQuery(
        fields.required_text("resource"),
        fields.text("namespace"),
        fields.text("labelSelector"),
        fields.text("fieldSelector"),
        fields.text("search", SEARCH_CHARACTERS_MAX).strip(),
        fields.integer("sortColumn", -1, 1000, -1),
        fields.flag("skipsCells"),
    )
    window = TableWindow(
        fields.integer("offset", 0, 1 << 31, 0),
        fields.integer("limit", 0, WINDOW_ROWS_MAX, WINDOW_ROWS_MAX),
        fields.flag("descending"),
    )
    return query, window


class TableBudget:
    """Limits the work and memory of all lists on a control node."""

    def __init__(self, flow_control: FlowController, rows_max: int = ORDERED_ROWS_MAX) -> None:
        self.flow_control = flow_control
        self._rows_left = rows_max

    @contextlib.contextmanager
    def reserve(self, rows: int) -> Iterator[None]:
        """Hold the memory for an order of this many rows. Raises ApiError (TooManyRequests)."""
        if rows > self._rows_left:
            message = "too many large lists are sorted or searched at once: select a namespace"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        self._rows_left -= rows
        try:
            yield
        finally:
            self._rows_left += rows


class LiveTable:
    """One list of one page. The constructor raises ApiError for an invalid query."""

    def __init__(
        self, viewer: DashboardViewer, budget: TableBudget, query: TableQuery, window: TableWindow
    ) -> None:
        self.query = query
        self._viewer = viewer
        self._budget = budget
        self._window = window
        self._selection = RequestSelection(query, viewer.cache)
        self._kind: Kind = self._selection.kind
        if query.sort_column >= len(self._kind.columns):
            message = f"sortColumn must be less than {len(self._kind.columns)}"
            raise ApiError(Reason.BAD_REQUEST, message)
        self._namespaces: _Namespaces = {}
        self._order: RowOrder | None = None
        self._changed: dict[Key, None] = {}
        self._wakeup = asyncio.Event()
        self._moved = asyncio.Event()

    def move(self, window: TableWindow) -> None:
        """Show other rows of the same list."""
        self._window = window
        self._moved.set()
        self._wakeup.set()

    async def run(self, send: Send) -> None:
        """Send the rows in view whenever they change, until cancelled. Raises ApiError."""
        resource, namespace = self._kind.resource, self._selection.namespace
        recording.record_request(
            "watch", resources_pb2.WatchRequest(resource=resource, namespace=namespace)
        )
        self._namespaces = await self._readable_namespaces()
        recording.record_started()
        is_plain = self._selection.whole and not self.query.search and self.query.sort_column < 0
        while True:
            with contextlib.ExitStack() as stack:
                stack.callback(self._viewer.subscribe(resource, self._on_updates))
                if not is_plain:
                    stack.enter_context(self._budget.reserve(self._count()))
                    await self._load()
                self._namespaces = await self._follow(send)

    async def _follow(self, send: Send) -> _Namespaces:
        """Send the rows until the namespaces that the user may list change, and return those."""
        sent, loop = None, asyncio.get_running_loop()
        refresh_at = loop.time() + REFRESH_S
        while True:
            self._wakeup.clear()
            started = loop.time()
            await self._apply_changes()
            was_moved = self._moved.is_set()
            self._moved.clear()
            data = await self._render()
            # Authorize after rendering, so that no row is newer than the permission to see it.
            if started >= refresh_at or await self._allowed(self._namespaces) != self._namespaces:
                refresh_at = started + REFRESH_S
                if (namespaces := await self._readable_namespaces()) != self._namespaces:
                    return namespaces
            cost_s = loop.time() - started
            if was_moved or data != sent:
                await send(sent := data)
            await wait_for_event(self._moved, min(max(INTERVAL_S, 4 * cost_s), 2))
            await wait_for_event(self._wakeup, REFRESH_S)

    async def _readable_namespaces(self) -> _Namespaces:
        """Return the selected namespace. If not all may be listed, return those that may."""
        namespace, cache = self._selection.namespace, self._viewer.cache
        if not namespace and self._kind.namespaced and not self._may_list(""):
            names = await self._allowed(entry.key.name for entry in cache.list("namespaces"))
            if names:
                return names
        self._authorize(namespace)
        return {namespace: None}

    async def _allowed(self, namespaces: Iterable[str]) -> _Namespaces:
        allowed: _Namespaces = {}
        slices = Slices()
        for namespace in namespaces:
            if self._may_list(namespace):
                allowed[namespace] = None
            await slices.pause()
        return allowed

    def _may_list(self, namespace: str) -> bool:
        return decide(
            self._viewer.identity,
            "list",
            self._kind.resource,
            namespace=namespace,
            fields_required=self._selection.required,
            view=self._viewer.cache,
        ).allowed

    def _authorize(self, namespace: str) -> None:
        # A table of all namespaces goes on with those that the user may still list.
        can_narrow = self._kind.namespaced and not namespace
        check = authorize if can_narrow else authorize_continuously
        check(
            self._viewer.identity,
            "list",
            self._kind.resource,
            namespace=namespace,
            fields_required=self._selection.required,
            view=self._viewer.cache,
        )

    def _on_updates(self, updates: list[CacheUpdate]) -> None:
        namespaces = self._namespaces
        for update in updates:
            entry = update.entry
            if "" in namespaces or entry.key.namespace in namespaces:
                if self._order is not None and len(self._changed) <= CHANGED_KEYS_MAX:
                    self._changed[entry.key] = None
                self._wakeup.set()

    def _count(self) -> int:
        return sum(self._viewer.cache.count(self._kind.resource, name) for name in self._namespaces)

    async def _load(self) -> None:
        viewer, index = self._viewer, self.query.sort_column
        seats = costs.seats(self._count(), self.query.field_selector, 0)
        with await self._budget.flow_control.acquire(viewer.identity, seats):
            column = self._kind.columns[index] if index >= 0 else None
            self._order = RowOrder(
                self._selection, self.query.search, column, skips_cells=self.query.skips_cells
            )
            self._changed = {}
            entries: list[CacheEntry] = []
            slices = Slices()
            for name in self._namespaces:
                entries += viewer.cache.candidates(
                    self._kind.resource, name, self._selection.required
                )
                await slices.pause()
            for _ in self._order.load(entries, viewer.clock()):
                await slices.pause()

    async def _apply_changes(self) -> None:
        if self._order is None:
            return
        if len(self._changed) > CHANGED_KEYS_MAX:
            await self._load()
        changed, self._changed, slices = self._changed, {}, Slices()
        for key in changed:
            self._order.update(key, self._viewer.cache.get(*key), self._viewer.clock())
            await slices.pause()

    async def _render(self) -> dict[str, Any]:
        offset, limit, descending = self._window
        total = self._count() if self._order is None else len(self._order)
        start = total - offset - limit if descending else offset
        entries = self._entries(max(start, 0), max(start + limit, 0))
        rows, now, slices = [], self._viewer.clock(), Slices()
        for entry in reversed(entries) if descending else entries:
            rows.append(_row(self._kind, entry, now))
            await slices.pause()
        columns = [{"name": item.name, "wide": item.priority > 0} for item in self._kind.columns]
        return {"columns": columns, "total": total, "offset": offset, "rows": rows}

    def _entries(self, start: int, stop: int) -> list[CacheEntry]:
        cache, resource = self._viewer.cache, self._kind.resource
        if self._order is not None:
            return [entry for key in self._order.keys(start, stop) if (entry := cache.get(*key))]
        entries: list[CacheEntry] = []
        for namespace in self._namespaces:
            if len(entries) < stop:
                entries += cache.list(resource, namespace, limit=stop - len(entries))
        return [entry for entry in entries[start:] if entry.message is not None]


def _row(kind: Kind, entry: CacheEntry, now: float) -> dict[str, Any]:
    message = entry.message
    return {
        "namespace": entry.key.namespace,
        "name": entry.key.name,
        "uid": message.metadata.uid,
        "created": message.metadata.creationTimestamp.seconds,
        "cells": [column.getter(message, now)[:CELL_CHARACTERS_MAX] for column in kind.columns],
    }
