"""Decides what the requests that a new revision leaves unanswered mean for its rollout.

`analysis` needs finished requests, and a revision that hangs finishes few. There are two rules:

1. A revision fails if it answers nothing for a while, and the last good revision is very unlikely
   to leave as many requests in a row unanswered.
2. If it leaves clearly more requests unanswered than the last good revision, the step or window
   stays open. Long polls then end with an answer, and hangs with a timeout, which is an error.

The gateways read unanswered requests from HAProxy's list of streams, because its log has only
finished ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.api.objects.stalled_requests import STALLED_MS
from holdfast.control.features.rollouts.analysis import ERRORS, RATIO
from holdfast.control.sessions.request_metrics import FinishedRequests, HangingRequests

UNANSWERED_MIN = 3
"""Fewer unanswered requests than this never fail a revision."""
SILENCE_S = 10.0
CHANCE_MAX = 1e-4
WAIT_MAX_S = 180.0
"""The longest that rule 2 waits, which is three times the gateway's default timeout."""
REQUESTS_MAX = 100_000
"""The counts are halved at this number, so that old requests fade."""


class AnswerTally:
    """How many of one revision's requests got a prompt answer, and how many did not."""

    def __init__(self) -> None:
        self.answered = self.unanswered = 0
        self.streak = 0
        """The unanswered requests since the last prompt answer."""
        self.streak_began_at = self.streak_seen_at = 0.0
        self.hanging = HangingRequests()

    @property
    def share(self) -> float:
        """Return the share of unanswered requests."""
        return self.unanswered / max(1, self.answered + self.unanswered)

    def add(self, finished: FinishedRequests) -> None:
        """Count a report."""
        prompt = sum(count for ms, count in finished.succeeded.items() if ms < STALLED_MS)
        answered = prompt - finished.cancelled
        unanswered = finished.stalled + finished.cancelled + finished.abandoned
        self.answered += answered
        self.unanswered += unanswered
        self.hanging.add(finished)
        # When the path to a pod that has worked breaks, its open connections fall silent too.
        if answered or (finished.unreached and self.answered):
            self.streak = 0
        elif unanswered or finished.hanging:
            if not self.streak:
                self.streak_began_at = finished.end
            self.streak, self.streak_seen_at = self.streak + unanswered, finished.end
        if self.answered + self.unanswered >= REQUESTS_MAX:
            self.answered, self.unanswered = self.answered // 2, self.unanswered // 2


class HangResult(NamedTuple):
    """The result of the two rules."""

    failure: str = ""
    """Why the revision has failed, or ""."""
    must_wait: bool = False


class HangAnalysis:
    """The analysis of one rollout. Add the new revision's requests to `new`."""

    def __init__(self) -> None:
        self.new = AnswerTally()
        self._waiting_since: float | None = None

    def evaluate(self, old: AnswerTally, warm_at: float, now: float) -> HangResult:
        """Apply the rules. Slow requests fail no revision before `warm_at`."""
        new, hanging = self.new, self.new.hanging.count(now)
        is_silent = new.streak > 0 and now < new.streak_seen_at + SILENCE_S
        # By Laplace's rule of succession, so that a few old requests prove little.
        chance = (old.unanswered + 1) / (old.answered + old.unanswered + 2)
        is_unusual = is_silent and not old.streak and RATIO * chance < 1
        if (
            is_unusual
            and new.streak >= UNANSWERED_MIN
            and chance**new.streak <= CHANCE_MAX
            and new.streak_seen_at >= max(warm_at, new.streak_began_at + SILENCE_S)
        ):
            return HangResult(f"{new.streak} requests in a row were not answered in time")
        is_worse = new.share > max(ERRORS.tolerated, RATIO * old.share)
        if not (is_unusual or (hanging and is_worse)):
            self._waiting_since = None
            return HangResult()
        self._waiting_since = self._waiting_since or now
        if now < self._waiting_since + WAIT_MAX_S:
            return HangResult(must_wait=True)
        has_failed = hanging >= UNANSWERED_MIN and not old.hanging.count(now) and not old.streak
        return HangResult(f"{hanging} requests still hang" if has_failed else "")
