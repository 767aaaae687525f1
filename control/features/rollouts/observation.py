"""What a leader remembers about one supervised workload: its requests and its pods' errors.

A new leader starts without it, which can delay a rollback but never causes one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.objectives import slo
from holdfast.control.features.rollouts.analysis import (
    ERRORS,
    BadShare,
    Criterion,
    RequestAnalysis,
    RequestHistory,
)
from holdfast.control.features.rollouts.hangs import AnswerTally, HangAnalysis, HangResult

if TYPE_CHECKING:
    from holdfast.api.objects.rollouts import RevisionRecord
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.controllers.supervision import RevisionedWorkload, SeriesKey
    from holdfast.control.sessions.request_metrics import FinishedRequests

OBJECTIVES_MAX = 8
"""The most objectives that one rollout is checked against."""
SUMMARY_S = 3.0
"""The minimum time between two changes of the figures in the status."""
SOURCE_SILENCE_S = 30.0
"""How long the source of requests must be silent before a histogram takes its place."""


class RolloutObservation:
    """The evidence about the rollout of one revision."""

    def __init__(self, now: float) -> None:
        self.started_at = now
        self.analysis = RequestAnalysis(now)
        self.hangs = HangAnalysis()
        self.before: dict[str, BadShare] = {}
        """The last good revision's shares of bad requests, by `Criterion.objective`."""
        self.start_errors: Mapping[str, float] = {}
        self.excused_restarts: Mapping[tuple[str, str], int] = {}
        self.excused_at = 0.0
        """When pods last had a reason outside their revision to be unready."""
        self.nodes: set[str] = set()
        """The nodes that have had a ready new pod."""
        self.reported_at = 0.0
        """When a failed analysis was first reported to the release that decides, or 0."""
        self._summary = (-SUMMARY_S, "")

    def summary(self, now: float) -> str:
        """Return the figures for the status."""
        if now >= self._summary[0] + SUMMARY_S:
            self._summary = (now, self.analysis.summary(self.before))
        return self._summary[1]


class WorkloadObservation:
    """The requests of a workload's last good and new revisions, and its present rollout."""

    def __init__(self) -> None:
        self.histories: dict[SeriesKey, RequestHistory] = {}
        self.pod_owners: Sequence[str] = ()
        """The uids of the owners whose pods' changes matter."""
        self.rollout: RolloutObservation | None = None
        self.is_stable_affected = False
        """Whether stable pods read the release's configuration, so that they are no measure."""
        self._answers: dict[SeriesKey, AnswerTally] = {}
        self._stable: SeriesKey | None = None
        self._new: SeriesKey | None = None
        self._source: object = None
        self._source_seen_at = 0.0

    def select(self, stable: SeriesKey | None, new: SeriesKey | None) -> None:
        """Set the revisions whose requests count. A change ends the present rollout."""
        if (stable, new) != (self._stable, self._new):
            self._stable, self._new, self.rollout = stable, new, None
            self.histories = {
                series: self.histories.get(series) or RequestHistory()
                for series in (stable, new)
                if series is not None
            }
            self._answers = {key: self._answers.get(key) or AnswerTally() for key in self.histories}

    def add(self, series: SeriesKey, finished: FinishedRequests) -> None:
        """Count requests. Only one source counts, because several may see the same request."""
        if series == self._stable and self.is_stable_affected:
            return
        source = None if finished.labels.service else finished.labels[:3]
        is_silent = finished.end >= self._source_seen_at + SOURCE_SILENCE_S
        if source is not None and source != self._source and not is_silent:
            return
        self._source, self._source_seen_at = source, finished.end
        failed = finished.failed - finished.unreached
        self._answers[series].add(finished)
        self.histories[series].add(finished.succeeded, failed, finished.end)
        if self.rollout is not None:
            analysis = self.rollout.analysis
            counts = analysis.new if series == self._new else analysis.old
            counts.add(finished.succeeded, failed)
            if series == self._new:
                analysis.unreached += finished.unreached
                self.rollout.hangs.new.add(finished)

    def evaluate_hangs(self, now: float) -> HangResult:
        """Evaluate the new revision's unanswered requests. Call `analyze` first."""
        assert self.rollout is not None
        assert self._stable is not None
        warm_at = self.rollout.analysis.warm_at
        return self.rollout.hangs.evaluate(self._answers[self._stable], warm_at, now)

    def analyze(
        self,
        view: ClusterView,
        workload: RevisionedWorkload,
        record: RevisionRecord,
        now: float,
        *,
        side_by_side: bool,
    ) -> RolloutObservation:
        """Evaluate the requests that have arrived, and return the rollout's evidence."""
        is_first = self.rollout is None
        rollout = self.rollout = self.rollout or RolloutObservation(now)
        is_due = rollout.analysis.is_slice_due(now, side_by_side=side_by_side)
        if is_first:
            rollout.before = {name: BadShare(share, bound) for name, share, bound in record.before}
        if is_first or is_due:
            assert self._stable is not None
            criteria = _criteria(view, workload)
            for criterion in criteria:
                if share := self.histories[self._stable].share(criterion.latency_ms):
                    rollout.before[criterion.objective] = share
            if is_due:
                rollout.analysis.close_slice(
                    criteria, rollout.before, now, side_by_side=side_by_side
                )
        return rollout


def _criteria(view: ClusterView, workload: RevisionedWorkload) -> list[Criterion]:
    """Return the comparison of errors, and the objectives that select the new pods."""
    criteria = [ERRORS]
    for entry in view.list(slo.RESOURCE, workload.entry.key.namespace):
        if slo.selects_labels(entry.message, workload.pod_labels()):
            level = slo.service_level(entry.message)
            criteria.append(Criterion(entry.key.name, level.latency_ms, 1 - level.ratio))
    return criteria[: 1 + OBJECTIVES_MAX]
