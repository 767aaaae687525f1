"""Timers of the Raft driver: the regular tick, and early elections after the leader exits."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.shell.interfaces import DriverConfig, RaftObserver


class TickTimer:
    """A periodic timer that produces one tick per interval, and never catches up on missed ticks.

    When it fires, it sets `due` and wakes the waiter, which ticks and then reschedules it. Use
    `due` instead of the clock, because event loop timers can fire slightly early.
    """

    def __init__(self, tick_s: float, wake: asyncio.Event) -> None:
        self.due = False
        self._loop = asyncio.get_running_loop()
        self._tick_s = tick_s
        self._wake = wake
        self._next_tick_at = self._loop.time() + tick_s
        self._timer = self._loop.call_at(self._next_tick_at, self._fire)

    @property
    def is_late(self) -> bool:
        """Whether the due tick is late by a whole interval, so that a tick was missed."""
        return self._loop.time() - self._next_tick_at >= self._tick_s

    def reschedule(self, intervals: int = 1) -> None:
        """Schedule the next tick `intervals` after the last, or one from now if that is past."""
        self.due = False
        now, next_at = self._loop.time(), self._next_tick_at + intervals * self._tick_s
        self._next_tick_at = next_at if next_at > now else now + self._tick_s
        self._timer = self._loop.call_at(self._next_tick_at, self._fire)

    def cancel(self) -> None:
        """Stop the timer."""
        self._timer.cancel()

    def _fire(self) -> None:
        self.due = True
        self._wake.set()


EARLY_CAMPAIGNS_MAX = 4
"""The number of early campaigns after the leader exits. Then the election timeout takes over."""


class EarlyElection:
    """Starts an election before the election timeout when the leader's process has exited.

    Each attempt follows a random delay, to avoid split votes. Attempts repeat because peers reject
    vote requests until they have noticed the exit too. The `campaign` callback starts an election
    on a Raft core. It returns False, which ends the attempts, if the driver no longer runs that
    core or there is a leader again.
    """

    def __init__(
        self, setup: DriverConfig, observer: RaftObserver, campaign: Callable[[Raft], bool]
    ) -> None:
        self._setup = setup
        self._observer = observer
        self._campaign = campaign

    def begin(self, raft: Raft) -> None:
        """Schedule the first campaign, because the leader has exited."""
        self._schedule(raft, EARLY_CAMPAIGNS_MAX)

    def _schedule(self, raft: Raft, attempts_left: int) -> None:
        delay = self._setup.tuning.early_election_delay_s * self._setup.randomness(1_000) / 1_000
        asyncio.get_running_loop().call_later(delay, self._attempt, raft, attempts_left)

    def _attempt(self, raft: Raft, attempts_left: int) -> None:
        try:
            retry = self._campaign(raft)
        except BaseException as error:
            self._observer.failed(error)
            raise
        if retry and attempts_left > 1:
            self._schedule(raft, attempts_left - 1)
