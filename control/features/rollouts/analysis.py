"""Decides whether a new revision answers requests clearly worse than the last good one.

The requests are cut into slices of a second or more. If the new revision's share of bad requests
is `RATIO` times the old one's, a bad request of a slice is the new revision's with the probability
`RATIO * new / (RATIO * new + old)`, whatever the shares themselves are. An outage that hits both
revisions is therefore no evidence. Each slice adds the log-likelihood ratio of a higher factor to
a sum that never falls below zero (Page's CUSUM test, 1954), which may be checked after every slice.

Once the old revision serves nothing, an upper bound on its last measured share takes its place.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

REQUESTS_MIN = 20
"""Fewer requests than this neither fail a revision nor serve as the measure of the old one."""
RATIO = 2.0
"""How many times the old revision's share of bad requests is not yet clearly worse."""
ALTERNATIVES = (2.0, 5.0, 25.0, 500.0)
"""The factors beyond the acceptable share that are tested in parallel."""
THRESHOLD = math.log(50_000)
"""The evidence that fails a revision."""
EXCESS_THRESHOLD = math.log(100)
"""The evidence that the share also exceeds what the criterion tolerates."""
SLICE_EVIDENCE_MAX = THRESHOLD / 3.5
"""A failure needs four slices, so that the burst of errors from one restart is not enough."""
SLICE_MIN_S, SLICE_MAX_S = 0.9, 10.0
HISTORY_WINDOW_S, HISTORY_WINDOWS = 2.0, 30
WARM_UP_S = 20.0
"""How long after a new pod becomes ready slow requests are not held against its revision."""
WARM_UP_REQUESTS = 10
"""How many requests for each new pod may be slow, however late they come."""


class Criterion(NamedTuple):
    """What makes a request bad, and how many may be."""

    objective: str
    """The name of the ServiceLevelObjective, or "" for the comparison of errors."""
    latency_ms: int | None
    tolerated: float
    """The share of bad requests that never fails a revision."""


ERRORS = Criterion("", None, 0.005)


class BadShare(NamedTuple):
    """The share of a revision's requests that were bad."""

    measured: float
    bound: float
    """What the true share is unlikely to have exceeded."""


@dataclass(slots=True)
class RevisionCounts:
    """Some requests of one revision."""

    total: int = 0
    failed: int = 0
    succeeded: Counter[int] = field(default_factory=Counter)
    """By their duration in milliseconds."""

    def add(self, succeeded: Mapping[int, int], failed: int) -> None:
        """Count more requests."""
        self.total += failed + sum(succeeded.values())
        self.failed += failed
        self.succeeded.update(succeeded)

    def bad(self, latency_ms: int | None) -> int:
        """Return the number of requests that failed, or took longer than `latency_ms`."""
        if latency_ms is None:
            return self.failed
        return self.failed + sum(count for ms, count in self.succeeded.items() if ms > latency_ms)


class RequestHistory:
    """A revision's latest requests: those of a minute, or more if there are few."""

    def __init__(self) -> None:
        self._windows: deque[RevisionCounts] = deque([RevisionCounts()], HISTORY_WINDOWS)
        self._opened_at = 0.0

    def add(self, succeeded: Mapping[int, int], failed: int, now: float) -> None:
        """Count requests that have just finished."""
        is_full = self._windows[-1].total >= REQUESTS_MIN
        if is_full and abs(now - self._opened_at) >= HISTORY_WINDOW_S:
            self._windows.append(RevisionCounts())
            self._opened_at = now
        self._windows[-1].add(succeeded, failed)

    def share(self, latency_ms: int | None) -> BadShare | None:
        """Return the share of bad requests, or None if there were too few requests."""
        counts = [(window.bad(latency_ms), window.total) for window in self._windows]
        bad, total = map(sum, zip(*counts, strict=True))
        if total < REQUESTS_MIN:
            return None
        # An outage that began just before the revision's last request is not its successor's fault.
        latest_bad, latest_total = map(sum, zip(*counts[-2:], strict=True))
        bound = max((bad + 3 * math.sqrt(bad) + 5) / total, latest_bad / latest_total)
        return BadShare(round(bad / total, 6), round(bound, 6))


class Cusum:
    """The evidence for each of the `ALTERNATIVES`."""

    def __init__(self) -> None:
        self._sums = [0.0] * len(ALTERNATIVES)

    @property
    def evidence(self) -> float:
        """Return the evidence for the likeliest alternative."""
        return max(self._sums)

    def compare(self, new_bad: int, new_total: int, old_bad: int, old_total: int) -> None:
        """Add a slice in which both revisions could get requests."""
        weight = RATIO * new_total

        def log_ratio(factor: float) -> float:
            dilution = math.log((factor * weight + old_total) / (weight + old_total))
            return new_bad * math.log(factor) - (new_bad + old_bad) * dilution

        self._add(log_ratio)

    def exceed(self, bad: int, total: int, acceptable: float) -> None:
        """Add a slice that is tested against a fixed share."""

        def log_ratio(factor: float) -> float:
            share = min(factor * acceptable, (1 + acceptable) / 2)
            for_good = math.log((1 - share) / (1 - acceptable))
            return bad * math.log(share / acceptable) + (total - bad) * for_good

        if 0 < acceptable < 1:
            self._add(log_ratio)

    def _add(self, log_ratio: Callable[[float], float]) -> None:
        self._sums = [
            max(0.0, evidence + min(SLICE_EVIDENCE_MAX, log_ratio(factor)))
            for evidence, factor in zip(self._sums, ALTERNATIVES, strict=True)
        ]


@dataclass(slots=True)
class CriterionTest:
    """The evidence that the new revision violates one criterion."""

    worse: Cusum = field(default_factory=Cusum)
    """That it is clearly worse than the old revision."""
    excess: Cusum = field(default_factory=Cusum)
    """That it exceeds the tolerated share."""
    latest: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=60))
    """The bad and all requests of the last slices."""

    @property
    def share(self) -> float:
        """Return the share of bad requests in the last slices."""
        return sum(bad for bad, _ in self.latest) / max(1, sum(total for _, total in self.latest))


class RequestAnalysis:
    """The analysis of one rollout. Add requests to `new` and `old`, and call `close_slice`."""

    def __init__(self, now: float) -> None:
        self.new, self.old = RevisionCounts(), RevisionCounts()
        """The requests of the open slice."""
        self.total = 0
        """The new revision's requests in all closed slices."""
        self.unreached = 0
        """The requests for the new revision that reached no pod. They are in no slice."""
        self.failure = ""
        """Why the new revision has failed, or ""."""
        self._opened_at = now
        self._tests: dict[Criterion, CriterionTest] = {}
        self._warm_at = 0.0
        self._pods = self._cold_requests = 0

    @property
    def is_doubtful(self) -> bool:
        """Return whether there is some evidence against the new revision."""
        return any(
            min(test.worse.evidence, test.excess.evidence) >= THRESHOLD / 3
            for test in self._tests.values()
        )

    @property
    def warm_at(self) -> float:
        """Return when the warm-up of the newest pod ends."""
        return self._warm_at

    def note_pods(self, ready: int, last_ready_at: float) -> None:
        """Extend the warm-up for new pods."""
        self._warm_at = max(self._warm_at, last_ready_at + WARM_UP_S)
        self._cold_requests += WARM_UP_REQUESTS * max(0, ready - self._pods)
        self._pods = max(self._pods, ready)

    def is_slice_due(self, now: float, *, side_by_side: bool) -> bool:
        """Return whether the open slice is large enough. That never depends on its errors."""
        age_s = now - self._opened_at
        is_comparable = not side_by_side or self.old.total >= REQUESTS_MIN or age_s >= SLICE_MAX_S
        return bool(self.new.total or self.old.total) and age_s >= SLICE_MIN_S and is_comparable

    def close_slice(
        self,
        criteria: Sequence[Criterion],
        before: Mapping[str, BadShare],
        now: float,
        *,
        side_by_side: bool,
    ) -> None:
        """Evaluate the open slice.

        `before` has the old revision's shares by `Criterion.objective`, as far as they are known.
        `side_by_side` is whether the old revision still gets requests.
        """
        new, old = self.new, self.old
        is_warm = self._opened_at >= self._warm_at and not self._cold_requests
        self.new, self.old, self._opened_at = RevisionCounts(), RevisionCounts(), now
        if not new.total:
            return
        self.total += new.total
        self._cold_requests = max(0, self._cold_requests - new.total)
        self._tests = {key: self._tests.get(key) or CriterionTest() for key in criteria}
        for criterion, test in self._tests.items():
            latency_ms = criterion.latency_ms if is_warm else None
            bad, old_share = new.bad(latency_ms), before.get(criterion.objective)
            if latency_ms == criterion.latency_ms or bad:
                test.latest.append((bad, new.total))
            test.excess.exceed(bad, new.total, criterion.tolerated)
            if side_by_side:
                test.worse.compare(bad, new.total, old.bad(latency_ms), old.total)
            elif old_share is not None:
                test.worse.exceed(bad, new.total, max(criterion.tolerated, RATIO * old_share.bound))
            elif criterion.objective:
                test.worse.exceed(bad, new.total, criterion.tolerated)
            has_failed = (
                self.total >= REQUESTS_MIN
                and test.worse.evidence >= THRESHOLD
                and test.excess.evidence >= EXCESS_THRESHOLD
            )
            if has_failed and not self.failure:
                self.failure = _describe(criterion, test.share, old_share)

    def summary(self, before: Mapping[str, BadShare]) -> str:
        """Return the figures so far, for the status."""
        total = self.total + self.new.total
        if total < REQUESTS_MIN or ERRORS not in self._tests:
            text = f"too few requests to compare ({total} of {REQUESTS_MIN}), so only pods count"
        else:
            errors = _describe(ERRORS, self._tests[ERRORS].share, before.get(""))
            text = f"{total} requests, {errors}"
        return f"{text}; {self.unreached} more did not reach the pods" if self.unreached else text


def _describe(criterion: Criterion, share: float, before: BadShare | None) -> str:
    slow = "" if criterion.latency_ms is None else f" or slower than {criterion.latency_ms} ms"
    text = f"{_percent(share)} errors{slow}"
    if before is not None:
        text += f", against {_percent(before.measured)} before"
    if criterion.objective:
        text += f"; the objective {criterion.objective} allows {_percent(criterion.tolerated)}"
    return text


def _percent(share: float) -> str:
    return f"{round(100 * share, 1 if share >= 0.001 else 3):g} %"
