"""Start the leader's work when this control node wins an election, and stop it when the term ends.

The engine reports leadership changes to `on_leadership_change`. `run` starts the work once this
member leads and has applied the first entry of its term. When the term ends, `run` cancels the work
and waits for it to stop before it starts the work of a later term. Until it has stopped, the old
work may still try to write, but its commits carry the old term and are rejected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

import structlog

log = structlog.get_logger()

Lead = Callable[[int], Coroutine[Any, Any, None]]
"""Does the work of one term until cancelled. An exception ends `LeaderElector.run`."""


class TermView(Protocol):
    """This member's current term, and whether it leads."""

    @property
    def term(self) -> int: ...

    @property
    def leads(self) -> bool: ...


class LeaderElector:
    """Runs the leader's work in each term that this member leads.

    `stand_by` runs at all other times, until it is cancelled. The two never overlap.
    """

    def __init__(
        self, lead: Lead, stand_by: Callable[[], Coroutine[Any, Any, None]] | None = None
    ) -> None:
        self._lead = lead
        self._stand_by = stand_by
        self._must_restart = False
        self._leading_term = 0  # the term that this member leads, or 0
        self._change = asyncio.Event()  # wakes `run` when leadership changes or the work ends
        self._work_task: asyncio.Task[None] | None = None

    def on_leadership_change(self, view: TermView) -> None:
        """Record a leadership change. Register this with the engine's `watch`."""
        self._leading_term = view.term if view.leads else 0
        self._change.set()

    def restart(self) -> None:
        """Have the current work, if there is any, stopped and started again."""
        self._must_restart = True
        self._change.set()

    async def run(self) -> None:
        """Follow leadership changes until cancelled. Raises what the leader's work raises."""
        term = self._leading_term
        self._begin(term)
        try:
            while True:
                if term != self._leading_term or self._must_restart:
                    await self._end(term)
                    term, self._must_restart = self._leading_term, False
                    self._begin(term)
                self._change.clear()
                if term == self._leading_term:
                    self._raise_if_work_ended()
                    await self._change.wait()
        finally:
            await self._end(term)

    def _begin(self, term: int) -> None:
        if term:
            log.info("leads", term=term)
            self._work_task = asyncio.create_task(self._lead(term))
        elif self._stand_by is not None:
            self._work_task = asyncio.create_task(self._stand_by())
        if self._work_task is not None:
            self._work_task.add_done_callback(lambda _: self._change.set())

    def _raise_if_work_ended(self) -> None:
        """Raise an error if the work has ended by itself."""
        if self._work_task is not None and self._work_task.done():
            self._work_task.result()
            raise RuntimeError("the leader's work stopped unexpectedly")

    async def _end(self, term: int) -> None:
        work_task, self._work_task = self._work_task, None
        if work_task is None:
            return
        if work_task.cancel() and term:
            log.info("lost leadership", term=term)
        await asyncio.gather(work_task, return_exceptions=True)
