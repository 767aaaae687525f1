"""Stores and searches the access logs in threads, so that the agent never waits for the disk."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogPage
from holdfast.gateway.metrics.access_log import logged_route
from holdfast.gateway.metrics.log_search import AccessLogSearch
from holdfast.system.process.concurrency import uninterrupted
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogQuery
    from holdfast.gateway.metrics.access_log import AccessLog, LoggedRoute
    from holdfast.gateway.metrics.log_files import AccessLogFiles

_FLUSH_LINES = 5000
"""This many lines are written without delay."""
_FLUSH_S_MIN, _FLUSH_S_MAX = 1.0, 10.0
_FILES_PER_S = 20
"""When more routes than this have requests, their lines are written less often."""
_PAGE_S = 0.1
"""How long one query may search before the next has its turn."""
_LOSS_SHOWN_S = 3600.0

log = structlog.get_logger()


class AccessLogStore:
    """Moves lines from an `AccessLog` to its files."""

    def __init__(self, pending: AccessLog, files: AccessLogFiles) -> None:
        self._pending = pending
        self._files = files
        self._writing = asyncio.Lock()
        self._due = asyncio.Event()
        self._flush_at = 0.0
        self._loss = ""
        self._loss_shown_until = 0.0

    def poll(self) -> None:
        """Start the work that is due. Call it after adding lines, and about once a second."""
        least = 1 if time.monotonic() >= self._flush_at else _FLUSH_LINES
        if self._pending.line_count >= least or self._files.needs_sweep(time.time()):
            self._due.set()

    async def run(self) -> None:
        """Do that work until cancelled, and then write the remaining lines."""
        try:
            while True:
                await self._due.wait()
                with log_failure("cannot maintain the access logs"):
                    await self._maintain()
                self._due.clear()
        finally:
            await self._flush()

    async def read(self, query: AccessLogQuery) -> AccessLogPage:
        """Answer a query, including the lines that were still in memory."""
        now_us = self._pending.position_us = max(self._pending.position_us, time.time_ns() // 1000)
        await self._flush(logged_route(query.route))
        try:
            page = await asyncio.to_thread(self._search, query, now_us)
        except ApiError as error:
            return AccessLogPage(id=query.id, resume_us=0, problem=f"says: {error.message}")
        if time.monotonic() < self._loss_shown_until:
            page.problem = f"could not store some lines in the last hour: {self._loss}"
        return page

    async def _maintain(self) -> None:
        delay_s = await self._flush() / _FILES_PER_S
        self._flush_at = time.monotonic() + min(max(delay_s, _FLUSH_S_MIN), _FLUSH_S_MAX)
        if self._files.needs_sweep(time.time()):
            async with self._writing:
                await uninterrupted(asyncio.to_thread(self._files.sweep, time.time()))

    async def _flush(self, only: LoggedRoute | None = None) -> int:
        """Write the lines of all routes or of one, and return how many routes had any."""
        async with self._writing:
            if not (taken := self._pending.take(only)):
                return 0
            loss = await uninterrupted(asyncio.to_thread(self._files.append, taken))
        if loss or self._pending.dropped:
            self._loss, self._pending.dropped = loss or "the disk is too slow", 0
            if time.monotonic() >= self._loss_shown_until:
                log.warning("access log lines not stored", why=self._loss)
            self._loss_shown_until = time.monotonic() + _LOSS_SHOWN_S
        return len(taken)

    def _search(self, query: AccessLogQuery, now_us: int) -> AccessLogPage:
        search, deadline = AccessLogSearch(query, now_us), time.monotonic() + _PAGE_S
        route, period = logged_route(query.route), (search.after_us, search.until_us)
        blocks = self._files.read(route, *period, newest_first=search.newest_first)
        return search.page(blocks, lambda: time.monotonic() >= deadline)
