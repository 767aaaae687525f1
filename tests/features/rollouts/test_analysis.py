"""Test the analysis of requests on thousands of seeded releases, in virtual time."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import pytest

from holdfast.control.features.rollouts.analysis import (
    ERRORS,
    Criterion,
    RequestAnalysis,
    RequestHistory,
)
from holdfast.control.features.rollouts.phases import CONFIRMATION_S

SHARES = np.repeat([0.0, 0.05, 0.25, 0.5, 1.0], [10, 30, 15, 15, 30])
"""The new revision's share in each second: none, three canary steps, and the rollback window."""
START_S = 10
CRITERIA = (ERRORS, Criterion("fast", 200, 0.01))


class Outcome(NamedTuple):
    """A release that failed the analysis."""

    seconds: int
    failed_share: float
    """Of all requests since the canary began."""


def release(
    seed: int,
    rate: float,
    old_errors: np.ndarray | float,
    new_errors: np.ndarray | float,
    cold_s: int = 0,
) -> Outcome | None:
    """Simulate a release. The error rates are constant, or given for each second."""
    rng = np.random.default_rng(seed)
    new, old = rng.poisson(rate * SHARES), rng.poisson(rate * (1 - SHARES))
    new_failed, old_failed = rng.binomial(new, new_errors), rng.binomial(old, old_errors)
    analysis, history = RequestAnalysis(0), RequestHistory()
    analysis.note_pods(1, START_S)
    before = {}
    for second, counts in enumerate(np.stack([new, new_failed, old, old_failed], 1).tolist()):
        new_total, new_bad, old_total, old_bad = counts
        analysis.new.add({900 if second < START_S + cold_s else 10: new_total - new_bad}, new_bad)
        if side_by_side := bool(SHARES[second] < 1):
            analysis.old.add({10: old_total - old_bad}, old_bad)
            history.add({10: old_total - old_bad}, old_bad, second)
        elif not before and (share := history.share(None)):
            before = {criterion.objective: share for criterion in CRITERIA}
        if analysis.is_slice_due(second + 1, side_by_side=side_by_side):
            analysis.close_slice(CRITERIA, before, second + 1, side_by_side=side_by_side)
        if analysis.failure:
            period = slice(START_S, second + 1)
            failed = (new_failed + old_failed)[period].sum()
            return Outcome(second + 1 - START_S, failed / (new + old)[period].sum())
    return None


@pytest.mark.parametrize("rate", [0.1, 2, 100, 5000])
@pytest.mark.parametrize("errors", [0.0, 0.001, 0.01, 0.05, 0.3])
def test_good_releases_pass(rate: float, errors: float) -> None:
    assert not any(release(seed, rate, errors, errors, cold_s=18) for seed in range(100))


@pytest.mark.parametrize("start_s", [12, 38, 56, 65])
def test_an_outage_of_both_revisions_passes(start_s: int) -> None:
    errors = np.where(np.arange(len(SHARES)) >= start_s, 0.5, 0.001)
    assert not any(release(seed, 100, errors, errors) for seed in range(100))


def test_a_burst_of_errors_from_one_restart_passes() -> None:
    errors = np.where(np.isin(np.arange(len(SHARES)), (20, 21)), 1.0, 0.0)
    assert not any(release(seed, 1000, 0, errors) for seed in range(100))


@pytest.mark.parametrize(("rate", "in_time"), [(100, 0.9), (200, 1.0), (5000, 1.0)])
@pytest.mark.parametrize("errors", [0.0, 0.001])
def test_a_tenth_of_errors_fails_quickly(rate: float, errors: float, in_time: float) -> None:
    outcomes = [release(seed, rate, errors, 0.1) for seed in range(300)]
    failures = [outcome for outcome in outcomes if outcome is not None]
    assert len(failures) == len(outcomes)
    # No request fails during the confirmation, because the canary's share is 0.
    quick = [
        seconds + CONFIRMATION_S <= 30 and share * seconds / (seconds + CONFIRMATION_S) < 0.01
        for seconds, share in failures
    ]
    assert sum(quick) >= in_time * len(outcomes)


def test_a_slow_release_fails_once_it_is_warm() -> None:
    outcome = release(1, 100, 0, 0, cold_s=1000)
    assert outcome is not None
    assert 20 < outcome.seconds < 30


def test_too_few_requests_never_fail() -> None:
    assert not any(release(seed, 0.1, 0, 1.0) for seed in range(100))
