"""Test the plain numbers behind /metrics."""

from __future__ import annotations

from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.workqueue import ReconcileResult, WorkQueue
from holdfast.control.monitoring.leader_metrics import workqueue_families
from holdfast.control.verbs.request_stats import LABEL_SETS_MAX, RequestLabels, RequestStats


def count(stats: RequestStats, labels: RequestLabels, code: int | None) -> None:
    stats.begin(labels)
    stats.end(labels, code, 0.01)


def test_label_sets_beyond_the_limit_are_counted_by_verb() -> None:
    stats = RequestStats()
    for number in range(LABEL_SETS_MAX + 5):
        count(stats, RequestLabels("GET", resource=str(number)), 200)
    assert len(stats.finished) == LABEL_SETS_MAX + 1
    assert stats.finished[RequestLabels("GET")].codes == {200: 5}
    assert not stats.active


def test_redirects_and_unauthenticated_requests_get_no_label_set() -> None:
    stats = RequestStats()
    count(stats, RequestLabels("PUT", resource="pods"), None)
    count(stats, RequestLabels("GET", resource="pods"), 401)
    assert list(stats.finished) == [RequestLabels("GET")]


def test_a_workqueue_measures_waiting_and_work() -> None:
    queue, failing, slow = WorkQueue(), ReconcileKey("", "a"), ReconcileKey("", "b")
    for key in (failing, failing, slow):
        queue.add(key, 100.0)
    assert (queue.take(101.0), queue.take(102.0)) == (failing, slow)
    queue.finish(failing, ReconcileResult.FAILED, 105.0)
    values = {
        sample.name.removeprefix("workqueue_"): sample.value
        for family in workqueue_families({"test": queue}, 110.0)
        for sample in family.samples
    }
    assert (values["adds_total"], values["retries_total"], values["depth"]) == (2, 1, 0)
    assert (values["queue_duration_seconds_sum"], values["work_duration_seconds_sum"]) == (3, 4)
    assert values["longest_running_processor_seconds"] == 8
