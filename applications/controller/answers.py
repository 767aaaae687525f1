"""Decides whether a site has stopped giving the answers that it gave before a release (I22).

The requests are those of an Ingress, whichever of the application's services is at fault. An answer
is good if its status is below 400, and bad if it is a server error, or a 404 for a page that the
site has served before. Other client errors, such as those of scanners, count as neither.

A site fails if most of its latest answers are bad, and chance cannot explain that given its earlier
ones (Fisher's exact test). That needs few requests. Smaller differences, slow answers and hangs
need many, and the supervisor of rollouts measures them for each Deployment.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.control.sessions.request_metrics import FinishedRequests

SECONDS_MAX = 60
"""How many seconds with answers are remembered, however far apart they are."""
BAD_SHARE_MIN = 0.75
BAD_SECONDS_MIN, BAD_FOR_S = 4, 10.0
"""In how many different seconds, and for how long, answers must be bad. A restart is shorter."""
CHANCE_MAX = 1e-3
DOUBT_S = 15.0
"""How long a release waits for another answer after a bad one."""


class AnswerCount(NamedTuple):
    """The answers of one second."""

    at: int
    good: int
    failed: int
    missing: int

    @property
    def bad(self) -> int:
        """The number of errors and of missing pages."""
        return self.failed + self.missing


def count_of(finished: FinishedRequests) -> AnswerCount:
    """Return the answers among some requests.

    If the gateway cannot reach a pod, the network is at fault. If it has no pod, the site is.
    """
    at, has_pod = int(finished.end), bool(finished.labels.controller)
    if not has_pod:
        return AnswerCount(at, 0, finished.failed, 0)
    good = max(0, sum(finished.succeeded.values()) - finished.rejected - finished.cancelled)
    failed = finished.failed - finished.unreached - finished.abandoned
    return AnswerCount(at, good, failed, finished.missing)


class AnswerHistory:
    """The latest answers of one Ingress."""

    def __init__(self) -> None:
        self.counts: deque[AnswerCount] = deque(maxlen=SECONDS_MAX)

    def extend(self, counts: Iterable[AnswerCount]) -> None:
        """Add answers that are no older than the others."""
        for count in counts:
            if self.counts and self.counts[-1].at == count.at:
                self.counts.append(_total((self.counts.pop(), count)))
            elif count.good or count.bad:
                self.counts.append(count)


class AnswerResult(NamedTuple):
    """The result of `compare`."""

    failure: str = ""
    is_doubtful: bool = False
    """Whether the last answer was bad, so that further ones may fail the site."""


def compare(
    before: Sequence[AnswerCount], after: Sequence[AnswerCount], since: float, now: float
) -> AnswerResult:
    """Compare a site's answers. Those from before the time `since` can only cause doubt."""
    if not before or not after or _is_bad(before[-1]) or not _is_bad(after[-1]):
        return AnswerResult()
    earlier, latest, bad_seconds = _total(before), AnswerCount(after[-1].at, 0, 0, 0), 0
    for count in reversed(after):
        if count.at <= since:
            break
        latest, bad_seconds = _total((count, latest)), bad_seconds + bool(count.bad)
        has_lasted = bad_seconds >= BAD_SECONDS_MIN and latest.at - count.at >= BAD_FOR_S
        if has_lasted and _is_bad(count) and _is_bad(latest) and _is_worse(earlier, latest):
            return AnswerResult(_describe(earlier, latest))
    return AnswerResult(is_doubtful=earlier.good > earlier.bad and now < latest.at + DOUBT_S)


def _total(counts: Sequence[AnswerCount]) -> AnswerCount:
    _, *columns = zip(*counts, strict=True)
    return AnswerCount(counts[-1].at, *map(sum, columns))


def _is_bad(count: AnswerCount) -> bool:
    return count.bad >= BAD_SHARE_MIN * (count.good + count.bad)


def _is_worse(earlier: AnswerCount, latest: AnswerCount) -> bool:
    """Compare with the chance of this very split of the bad answers, the tail's largest term."""
    totals = earlier.good + earlier.bad, latest.good + latest.bad
    if latest.bad / totals[1] <= 2 * earlier.bad / totals[0]:
        return False
    splits = _log_choose(totals[0], earlier.bad) + _log_choose(totals[1], latest.bad)
    return splits - _log_choose(sum(totals), earlier.bad + latest.bad) <= math.log(CHANCE_MAX)


def _log_choose(total: int, chosen: int) -> float:
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)


def _describe(earlier: AnswerCount, latest: AnswerCount) -> str:
    what = "were errors"
    if latest.missing:
        what = f"were {'errors or ' * bool(latest.failed)}404 for pages that it served before"
    return (
        f"{latest.bad} of its last {latest.good + latest.bad} answers {what}, against"
        f" {earlier.bad} of {earlier.good + earlier.bad} before the release"
    )
