"""Recommends the fewest replicas with which one workload meets its objective.

The policy learns the *capacity*: the requests per second that one pod sustains within the latency.
*Load* is the actual number of requests per second and ready pod. There are four rules.

1. Follow the rate. Once the capacity is known, pods are added as soon as the rate exceeds it, which
   is before requests become slow. They are removed when the peak of the last while fits on fewer.
   Requests that come near the latency under a new, higher load reveal the capacity at no cost.
2. Treat slow requests as an experiment. Add pods, and watch. If that cures them, it was overload,
   and the capacity is below the load at which it began. If the load per pod has fallen a long way
   and nothing has improved, the cause is elsewhere, and the pods are given back. Errors start an
   experiment only after a scale-down, or at a higher load than was ever served well.
3. Repay before saving. Bad requests of an overload are charged to an account that earns most of the
   error budget. While it is in debt, the pods for the peak stay. Spikes that recur therefore find
   their pods waiting, as often as the objective needs. The pods for a sudden rise also stay while
   the objective's whole error budget could not pay for being surprised by it again.
4. Probe. After a calm period, try fewer pods than the capacity suggests. Each failed probe triples
   the wait for the next, which is why a steady load does not oscillate.

Only finished requests are visible. Saturated pods finish requests at their own pace whatever the
demand, so the rate cannot size a severe overload, and rule 2 doubles the pods instead.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass
from enum import StrEnum
from itertools import islice
from typing import NamedTuple

from holdfast.api.features.objectives import slo
from holdfast.control.features.objectives.traffic import HISTORY_S, RecentTraffic, TrafficSum

SHORT_S, RATE_S, LONG_S = 2, 10, 30
"""The periods for noticing a sudden change, for the rate, and for noticing a slight violation."""
HOLD_MIN, HOLD_MAX = 20, 320
"""For how many evaluations with traffic, about one a second, a peak keeps its pods."""
REVERSAL_S = 30.0
"""A scale-up this soon after a scale-down doubles the hold."""
PROBE_QUICK_S, PROBE_S, PROBE_BOLD_S = 15.0, 60.0, 900.0
"""The calm before a probe that looks safe, before a small step, and before a large step."""
PROBE_FAILURES_MAX = 4
"""Each failed probe, up to this many, triples those waits."""
FUTILE_S = 1800.0
"""How long more pods are not tried again for a problem that they did not cure."""
CREDIT_S, DEBT_S = 300.0, 3600.0
"""The account holds at most the earnings of this long, as credit and as debt."""
SURPRISE_S = 10.0
"""A sudden overload costs about the requests of this long, until new pods have caught up."""
SURGE = 1.4
"""A rise of the rate by this factor within `RATE_S` is sudden."""
HICCUP_S = 4
"""At a load that has been served well, this many bad seconds are a hiccup, not an overload."""
STRAINED = 2
"""Pods are strained when this many times more requests are near the latency than may exceed it."""
SEVERE = 0.3
"""The share of bad requests from which pods count as saturated."""


class ScalingReason(StrEnum):
    """Why a workload has its replica count."""

    STEADY = "Steady"
    RATE = "RequestRate"
    OVERLOAD = "Overload"
    PROBE = "Probe"
    NO_DATA = "NoRequests"
    INCOMPLETE = "MeasurementIncomplete"
    ROLLOUT = "RolloutInProgress"
    NOT_READY = "PodsNotReady"
    FUTILE = "MorePodsDoNotHelp"
    ERRORS = "ErrorsWithoutOverload"
    COST = "CostLimit"
    MAXIMUM = "TooManyReplicas"
    MINIMUM = "TooFewReplicas"
    REPORT_ONLY = "ReportOnly"
    NOT_SCALABLE = "NotScalable"
    ZERO = "ScaledToZero"
    OTHER_SCALER = "ScaledByAnother"
    NOT_NAMED = "NotNamed"
    NOT_MEASURED = slo.NOT_MEASURED


class Recommendation(NamedTuple):
    """A replica count, and the reason for it."""

    replicas: int
    reason: ScalingReason
    message: str


class PolicyInput(NamedTuple):
    """The state of the workload and of its objective at one evaluation."""

    now: float
    replicas: int
    ready: int
    minimum: int
    maximum: int
    """The most replicas that the objective's bounds and cost allow."""
    revision: str
    is_rolling_out: bool
    incomplete: str
    """Why requests may be missing from the traffic, or ""."""
    spare_budget: float
    """The number of bad requests that the objective's error budget can spare for probes."""


@dataclass(slots=True)
class _Experiment:
    """An attempt to cure bad requests with more pods."""

    replicas: int
    """The count to go back to if it fails. `load` and `bad_share` were measured at that count."""
    load: float
    bad_share: float
    is_severe: bool
    is_conclusive: bool
    """Whether the load is surely the cause, because it followed a scale-down or a new revision."""
    wanted: int
    """The count of the latest step, which the bounds may not have allowed."""
    ready_before: int
    """The ready pods at that step."""
    watched_from: float
    """Requests before this time say nothing about that step."""
    drained_at: float | None = None
    """Until when old queues may explain bad requests. None until the step's pods are ready."""


class _Futility(NamedTuple):
    """A problem that more pods did not cure."""

    at: float
    rate: float
    bad_share: float


class _Surge(NamedTuple):
    """The highest rate that a sudden rise has reached."""

    at: float
    rate: float


class ScalingPolicy:
    """The policy for one workload. `allowed` is the share of requests that may be bad."""

    def __init__(
        self, allowed: float, capacity: float = 0.0, revision: str = "", failed_probes: int = 0
    ) -> None:
        self.allowed = allowed
        self.traffic = RecentTraffic()
        self.capacity = capacity if 0 < capacity < math.inf else 0.0
        """0 until the pods have been overloaded once."""
        self.revision = revision
        self.failed_probes = min(max(failed_probes, 0), PROBE_FAILURES_MAX)
        self._is_inherited = False  # the capacity is that of an earlier revision
        self._served_well = self.capacity  # the highest load without bad requests
        self._served_easily = 0.0  # the highest load at which they were not near the latency either
        self._strain: tuple[float, int] | None = None  # its time and ready pods, for `RATE_S`
        self._surge = _Surge(0.0, 0.0)
        self._usual_errors = 0.0  # the share of errors at a load that is not higher than that
        self._rates: deque[float] = deque(maxlen=HOLD_MAX)  # newest first
        self._hold = HOLD_MIN
        self._balance = 0.0  # the account of rule 3, in requests
        self._debt_peak = 0.0
        self._experiment: _Experiment | None = None
        self._futility: _Futility | None = None
        self._has_probed = False  # since the last overload
        self._before_probe = 0.0  # the capacity before the last probe
        self._recent_ready: deque[int] = deque(maxlen=RATE_S)
        self._counts = (0, 0)  # desired and ready replicas
        self._changed_at = self._scaled_down_at = self._evaluated_to = 0.0

    def recommend(self, state: PolicyInput) -> Recommendation:
        """Return the replica count. Call it about once a second while there is traffic."""
        self._notice_changes(state)
        if self.traffic.newest < state.now - HISTORY_S:
            self._experiment = self._futility = self._strain = None
            self._rates.clear()
            self._recent_ready.clear()
            return Recommendation(state.replicas, ScalingReason.NO_DATA, "no requests are measured")
        if not state.ready:
            self._experiment = None
            return Recommendation(state.replicas, ScalingReason.NOT_READY, "no pod is ready")
        self._record_traffic(state)
        if self._experiment is not None:
            return self._continue_experiment(self._experiment, state)
        if (symptom := self._overload_symptom(state)) is not None:
            return self._start_experiment(symptom, state)
        return (
            self._scale_for_strain(state)
            or self._scale_up(state)
            or self._scale_down(state)
            or self._explain_steady(state)
        )

    def _notice_changes(self, state: PolicyInput) -> None:
        if state.revision != self.revision:
            self.revision, self.failed_probes, self._is_inherited = state.revision, 0, True
            self._futility = self._strain = None
            self._served_easily = 0.0
        if state.replicas < self._counts[0]:
            self._scaled_down_at = state.now
        elif state.replicas > self._counts[0] and state.now < self._scaled_down_at + REVERSAL_S:
            self._hold, self._scaled_down_at = min(2 * self._hold, HOLD_MAX), state.now - REVERSAL_S
        if (state.replicas, state.ready) != self._counts:
            if state.now > self._changed_at + 2 * HOLD_MAX:
                self._hold = HOLD_MIN
            self._counts, self._changed_at = (state.replicas, state.ready), state.now
        if state.incomplete:
            self._rates.clear()
            self._strain = None

    def _record_traffic(self, state: PolicyInput) -> None:
        elapsed_s = min(self.traffic.newest - self._evaluated_to, RATE_S)
        self._evaluated_to = self.traffic.newest
        if elapsed_s <= 0:
            return
        self._recent_ready.append(state.ready)
        recent = self.traffic.last(RATE_S)
        self._rates.appendleft(recent.rate)
        earnings_per_s = recent.rate * self.allowed * 0.75
        self._balance += earnings_per_s * elapsed_s
        if self._experiment is not None:
            self._balance -= self.traffic.last(SHORT_S).bad / SHORT_S * elapsed_s
        self._balance = min(max(self._balance, -earnings_per_s * DEBT_S), earnings_per_s * CREDIT_S)
        if self._balance >= 0:
            self._debt_peak = 0.0
        elif self._experiment is not None:
            self._debt_peak = max(self._debt_peak, recent.rate)
        steady = self.traffic.last(LONG_S, self._changed_at, SHORT_S)
        if steady.seconds >= RATE_S and steady.bad <= self.allowed * steady.total / 2:
            self._served_well = max(self._served_well, steady.rate / state.ready)
            if self.traffic.last(LONG_S, self._changed_at).near <= self.allowed * steady.total:
                self._served_easily = max(self._served_easily, steady.rate / state.ready)
        if state.now > self._surge.at + DEBT_S:
            self._surge = _Surge(0.0, 0.0)
        is_surge = len(self._rates) > 2 * RATE_S and recent.rate > SURGE * self._rates[RATE_S]
        if is_surge and SURGE * recent.rate > self._surge.rate:
            self._surge = _Surge(state.now, max(self._surge.rate, recent.rate))

    def _exceeds_budget(self, bad: float, traffic: TrafficSum) -> bool:
        """Return whether more requests are bad than chance explains."""
        expected = self.allowed * traffic.total
        return bad > expected + 2 * math.sqrt(expected) + 2

    def _rate(self) -> float:
        """Return the rate, from the short period only if it has clearly jumped."""
        short, recent = self.traffic.last(SHORT_S), self.traffic.last(RATE_S)
        return short.rate if short.rate - 2.5 * short.noise > recent.rate else recent.rate

    def _has_risen_above(self, rate: float) -> bool:
        """Return whether the rate is clearly higher, and not just catching up after a hiccup."""
        short, recent = self.traffic.last(HICCUP_S + 1), self.traffic.last(RATE_S)
        return 0 < rate < min(short.rate / 1.25, recent.rate / 1.1)

    def _fewest_ready(self, state: PolicyInput) -> int:
        """Return the number of pods on which the present queues have built up."""
        return min((*self._recent_ready, state.ready))

    # Rule 2.

    def _overload_symptom(self, state: PolicyInput) -> TrafficSum | None:
        """Return the traffic that suggests overload, if any does."""
        well_served_rate = self._served_well * self._fewest_ready(state)
        has_risen = self._has_risen_above(min(well_served_rate, self.traffic.last(LONG_S).rate))
        is_load_new = has_risen or state.now < self._scaled_down_at + 2 * REVERSAL_S
        ignored_s = 0 if has_risen else HICCUP_S
        if not is_load_new:
            usual = self.traffic.last(LONG_S)
            self._usual_errors = usual.failed / max(usual.total, 1.0)
        for seconds in (SHORT_S, LONG_S, HISTORY_S):
            not_before = 0.0 if seconds == SHORT_S else self._changed_at
            traffic = self.traffic.last(seconds, not_before, ignored_s)
            new_errors = max(0.0, traffic.failed - 3 * self._usual_errors * traffic.total)
            if self._exceeds_budget(traffic.slow + new_errors * is_load_new, traffic):
                return None if self._is_known_futile(state) else traffic
        return None

    def _is_known_futile(self, state: PolicyInput) -> bool:
        futility, recent = self._futility, self.traffic.last(LONG_S)
        return (
            futility is not None
            and state.now < futility.at + FUTILE_S
            and recent.rate < 2 * futility.rate
            and recent.bad_share < 2 * futility.bad_share + 0.05
        )

    def _start_experiment(self, symptom: TrafficSum, state: PolicyInput) -> Recommendation:
        is_severe = symptom.bad_share >= SEVERE
        # A slight violation comes from a burst that the same mean rate will bring again.
        rate = max(self._rate(), symptom.rate) if is_severe else self._rate()
        self._balance -= symptom.bad
        self._futility = self._strain = None
        self._experiment = experiment = _Experiment(
            replicas=state.replicas,
            load=rate / self._fewest_ready(state),
            bad_share=self.traffic.last(LONG_S).bad_share,
            is_severe=is_severe,
            is_conclusive=self._is_inherited or state.now < self._scaled_down_at + 2 * REVERSAL_S,
            wanted=state.replicas,
            ready_before=state.ready,
            watched_from=state.now,
        )
        return self._step(experiment, 2.0 if is_severe else 1.2, state)

    def _step(self, experiment: _Experiment, factor: float, state: PolicyInput) -> Recommendation:
        experiment.wanted = max(state.replicas, math.ceil(state.ready * factor))
        experiment.ready_before, experiment.watched_from = state.ready, state.now
        experiment.drained_at = None
        return self._overloaded(experiment.wanted)

    def _overloaded(self, replicas: int) -> Recommendation:
        message = "too many requests were slow or failed under load"
        return Recommendation(replicas, ScalingReason.OVERLOAD, message)

    def _continue_experiment(self, experiment: _Experiment, state: PolicyInput) -> Recommendation:
        short = self.traffic.last(SHORT_S, experiment.watched_from)
        if experiment.drained_at is None:
            return self._await_pods(experiment, short, state)
        if state.now < experiment.drained_at and self._exceeds_budget(short.bad, short):
            # With old queues alone, the new pods would answer their share in time.
            if short.bad_share > 0.9 and state.now >= self._changed_at + SHORT_S + 1:
                return self._step_or_give_up(experiment, short, state)
            if short.bad_share <= 0.9:
                experiment.watched_from = state.now
            return self._overloaded(state.replicas)
        watched = self.traffic.last(HISTORY_S, experiment.watched_from, HICCUP_S)
        budget, is_over = self.allowed * watched.total, watched.seconds >= HISTORY_S - 1
        if self._exceeds_budget(watched.bad, watched) or (is_over and watched.bad > budget + 1):
            watched = self.traffic.last(HISTORY_S, experiment.watched_from)
            return self._step_or_give_up(experiment, watched, state)
        has_evidence = watched.seconds >= LONG_S or (budget >= 3 and watched.seconds >= RATE_S / 2)
        if is_over or (has_evidence and watched.bad <= budget / 2):
            self._learn(experiment, state)
        is_coping = short.total and not short.bad
        return (self._scale_up(state) if is_coping else None) or self._overloaded(state.replicas)

    def _await_pods(
        self, experiment: _Experiment, short: TrafficSum, state: PolicyInput
    ) -> Recommendation:
        """Wait for the pods of a step, and enlarge the step if the overload turns out severe."""
        if short.bad_share >= SEVERE and self._exceeds_budget(short.bad, short):
            experiment.wanted = max(experiment.wanted, 2 * experiment.ready_before)
            if not experiment.is_severe and state.ready == experiment.ready_before:
                experiment.is_severe = True
                experiment.load = max(experiment.load, short.rate / state.ready)
        wanted = min(experiment.wanted, state.maximum)
        is_late = state.now > max(self._changed_at, experiment.watched_from) + LONG_S
        recent = self.traffic.last(LONG_S)
        if state.ready >= wanted or (is_late and state.ready > experiment.ready_before):
            mean_s = short.busy_s / max(short.total, 1.0)
            experiment.watched_from = state.now
            experiment.drained_at = state.now + min(RATE_S + 4 * mean_s, 2 * LONG_S)
        elif is_late and recent.bad <= self.allowed * recent.total:
            self._experiment = None
        elif is_late:
            message = "requests are slow, and the pods that were added are not ready"
            return Recommendation(wanted, ScalingReason.NOT_READY, message)
        return self._overloaded(max(experiment.wanted, state.replicas))

    def _step_or_give_up(
        self, experiment: _Experiment, watched: TrafficSum, state: PolicyInput
    ) -> Recommendation:
        load, is_severe = watched.rate / state.ready, watched.bad_share >= SEVERE
        if watched.bad_share < experiment.bad_share / 2:  # The pods so far have helped.
            experiment.replicas, experiment.load = state.replicas, load
            experiment.bad_share, experiment.is_severe = watched.bad_share, is_severe
        # Pods under many times their capacity stay saturated when their load is halved.
        if load > experiment.load * (0.3 if is_severe else 0.6):
            return self._step(experiment, 2.0 if is_severe else 1.4, state)
        if state.is_rolling_out or state.incomplete:
            return self._overloaded(state.replicas)
        self._experiment, self._balance = None, max(self._balance, 0.0)
        self._futility = _Futility(state.now, watched.rate, watched.bad_share)
        replicas = max(experiment.replicas, self._needed(watched.rate))
        return self._futile(min(replicas, state.replicas))

    def _futile(self, replicas: int) -> Recommendation:
        message = "more pods did not reduce the bad requests, so the cause is not the pods' load"
        return Recommendation(replicas, ScalingReason.FUTILE, message)

    def _learn(self, experiment: _Experiment, state: PolicyInput) -> None:
        """End an experiment that has cured the overload."""
        self._experiment, self._changed_at = None, experiment.watched_from
        if state.is_rolling_out or state.incomplete:
            return
        capacity = experiment.load * (0.75 if experiment.is_severe else 0.9)
        if self.capacity and not experiment.is_conclusive:
            # A hiccup that would have passed anyway must not erase what is known.
            capacity = max(capacity, 0.85 * self.capacity)
        self._lower_capacity(capacity)

    def _lower_capacity(self, capacity: float) -> None:
        if self._has_probed:
            self.failed_probes = min(self.failed_probes + 1, PROBE_FAILURES_MAX)
            capacity = min(capacity, self._before_probe or math.inf)
        self.capacity = min(capacity, self.capacity or math.inf)
        self._served_well = min(self._served_well, self.capacity)
        self._has_probed = self._is_inherited = False

    # Rules 1, 3 and 4.

    def _needed(self, rate: float) -> int:
        return math.ceil(rate / self.capacity) if self.capacity else 0

    def _for_rate(self, replicas: int, rate: float) -> Recommendation:
        message = f"{rate:.1f} requests per second, of which one pod sustains {self.capacity:.1f}"
        return Recommendation(replicas, ScalingReason.RATE, message)

    def _scale_for_strain(self, state: PolicyInput) -> Recommendation | None:
        """Lower the capacity if a higher load has brought requests near the latency."""
        if self._strain is not None and state.now >= self._strain[0] + RATE_S:
            # A load that was measured during a jump is imprecise. Now a whole period has passed.
            settled = 0.95 * self.traffic.last(RATE_S).rate / self._strain[1]
            self._lower_capacity(max(settled, 0.8 * self.capacity))
            self._strain = None
        load = self._rate() / state.ready
        drained_at = self._changed_at + RATE_S
        if self._has_risen_above(self.traffic.last(LONG_S).rate):
            recent = self.traffic.last(HICCUP_S + 1, drained_at)
        else:
            recent = self.traffic.last(LONG_S, drained_at, HICCUP_S)
        if (
            state.ready < state.replicas
            or state.is_rolling_out
            or state.incomplete
            or self._strain is not None
            or self._futility is not None
            or recent.seconds < HICCUP_S
            or not 0 < 1.1 * self._served_easily < load
            or recent.near <= STRAINED * self.allowed * recent.total + 10
        ):
            return None
        self._lower_capacity(0.95 * load)
        self._strain = state.now, state.ready
        return self._for_rate(state.replicas + 1, load * state.ready)

    def _scale_up(self, state: PolicyInput) -> Recommendation | None:
        rate, short = self._rate(), self.traffic.last(SHORT_S)
        if self._needed(rate - self.traffic.last(RATE_S).noise) <= state.replicas:
            return None
        load = short.rate / state.ready
        if load > 2 * self.capacity and short.total >= 30 and not short.near + short.failed:
            self.capacity = load  # The pods are at ease, so the capacity was far too low.
            return None
        return self._for_rate(min(self._needed(rate), max(2 * state.ready, state.replicas)), rate)

    def _scale_down(self, state: PolicyInput) -> Recommendation | None:
        if (
            state.is_rolling_out
            or self._strain is not None
            or state.replicas <= state.minimum
            or len(self._rates) < self._hold
            or self.traffic.newest < state.now - SHORT_S - 1
        ):
            return None
        peak = max(*islice(self._rates, self._hold), self._debt_peak, self._rate())
        if state.spare_budget < SURPRISE_S * self._surge.rate:
            peak = max(peak, self._surge.rate)
        if 0 < self._needed(peak) < state.replicas and state.now >= self._changed_at + RATE_S / 2:
            return self._for_rate(max(self._needed(peak), state.replicas // 2), peak)
        return self._probe(peak, state)

    def _probe(self, peak: float, state: PolicyInput) -> Recommendation | None:
        calm = self.traffic.last(HISTORY_S, self._changed_at)
        budget = self.allowed * calm.total
        if self._balance < 0 or state.ready < state.replicas or calm.bad > budget / 2:
            return None
        # By Little's law, busy_s / seconds is the mean number of requests in progress.
        is_idle = calm.busy_s / calm.seconds < 0.01 * state.replicas
        is_known = self.capacity and not self._is_inherited
        can_pay = state.spare_budget >= SURPRISE_S * peak
        reach = 1.5 if can_pay else 1.0
        is_far = is_known and peak > reach * self.capacity * (state.replicas - 1)
        looks_safe = is_idle or (calm.near <= budget and not is_far)
        replicas = state.replicas - (max(1, state.replicas // 4) if looks_safe else 1)
        replicas = max(replicas, state.minimum)
        load = peak / replicas
        is_small_step = load <= 1.15 * self.capacity if self.capacity else replicas >= 3
        is_affordable = can_pay and is_small_step if self.capacity else state.spare_budget >= 0
        if not looks_safe and not is_affordable:
            return None
        # Taking a third of the pods or more can overload the others.
        if 3 * replicas <= 2 * state.replicas and not is_idle and not can_pay:
            return None
        is_exploring = not self.capacity or self._is_inherited or self._has_probed
        wait_s = PROBE_S if looks_safe or is_small_step else PROBE_BOLD_S
        if looks_safe and is_exploring:
            wait_s = PROBE_QUICK_S
        if calm.total < 10 or state.now < self._changed_at + wait_s * 3**self.failed_probes:
            return None
        if self._has_probed:
            self.failed_probes = max(0, self.failed_probes - 1)
        self._has_probed, self._before_probe = True, self.capacity
        self.capacity = self.capacity and max(self.capacity, load)
        message = "the objective is met with room to spare, so fewer pods are tried"
        return Recommendation(replicas, ScalingReason.PROBE, message)

    def _explain_steady(self, state: PolicyInput) -> Recommendation:
        recent = self.traffic.last(HISTORY_S)
        if self._futility is not None:
            if recent.bad > self.allowed * recent.total:
                return self._futile(state.replicas)
            self._futility = None
        if self._exceeds_budget(recent.failed, recent) and self.traffic.last(RATE_S).failed:
            reason = ScalingReason.ERRORS
            message = "requests fail although the load has not risen, so no pods are added"
        elif state.incomplete:
            reason, message = ScalingReason.INCOMPLETE, f"no pods are removed: {state.incomplete}"
        elif state.is_rolling_out:
            reason, message = ScalingReason.ROLLOUT, "no pods are removed during the rollout"
        elif self._balance < 0:
            reason = ScalingReason.STEADY
            message = "the pods for the last peak stay until its bad requests are made up for"
        else:
            reason, message = ScalingReason.STEADY, "the replicas match the load"
        return Recommendation(state.replicas, reason, message)
