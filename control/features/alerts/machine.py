"""The state machine that turns one audience's problems into alerts and notifications.

    (none) ──seen──▶ Pending ──has lasted──▶ Firing ──has stayed away──▶ Resolved ──▶ (deleted)
                        └──went away──▶ (deleted)

All state is in the alerts, so any leader continues where the last one stopped. `evaluate` moves
them on, and lists in a firing alert the receivers that must get it. `owed` reads what a receiver
has yet to get, and `mark_sent` records that it has. These rules hold:

- A problem has at most one alert that is not resolved, and an alert's phase never moves back.
- A receiver gets "firing" and then "resolved", even if it was unreachable until after the end.
- Only a survey that knows a problem to be over resolves its alert.
- A firing alert's text is fixed, and evaluating an unchanged cluster writes nothing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import hashlib
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from holdfast.api.alerts.v1 import alerts_pb2
from holdfast.api.alerts.v1.alerts_pb2 import AlertConfigurationSpec, AlertSpec
from holdfast.api.features.alerts.alerts import RECEIVERS, AlertPhase, AnyAlert, AnySilence
from holdfast.api.messages import remove_where

OPEN_MAX = 250
"""The most alerts that are not resolved. Like the burst, it applies to objects in namespaces and
to the others separately, so that no team's problems can hold back the alert about a node."""
BURST_WINDOW_S = 600
HISTORY_MAX = 200
"""The most resolved alerts that are kept after their delivery."""
UNDELIVERED_MAX = 2 * OPEN_MAX + 1
HISTORY_S = 7 * 86400
FLAP_WINDOW = 30
"""Each occurrence within this many resolve delays before an alert doubles its resolve delay."""
FLAP_DOUBLINGS_MAX = 4
STORM = AlertSpec(
    key="alerts/storm",
    resource="cluster",
    kind="Cluster",
    name="alerts",
    reason="TooManyAlerts",
    cause="there are so many problems that the alerts about some of them have to wait",
    step="list all problems",
    command="holdfast why -A",
)


@dataclass(frozen=True, kw_only=True)
class AlertInputs:
    """What one evaluation knows, apart from the alerts. Times are in Unix seconds."""

    audience: str
    now: int
    watching_since: int
    """When this leader began to look for problems."""
    problems: Sequence[AlertSpec]
    """The most serious one comes first."""
    is_over: Callable[[str], bool]
    """Takes the key of a problem that is not listed. False means that it may still exist."""
    receivers: Mapping[str, str]
    """The names of the audience's receivers, by UID."""
    silences: Sequence[AnySilence]
    settings: AlertConfigurationSpec


class AlertChange(NamedTuple):
    """One write. `old` is None for a creation, and `new` for a deletion."""

    old: AnyAlert | None
    new: AnyAlert | None


class OwedNotification(NamedTuple):
    """The news that an alert has reached a phase, which may be earlier than its present one."""

    alert: AnyAlert
    phase: AlertPhase


def evaluate(stored: Sequence[AnyAlert], inputs: AlertInputs) -> Iterator[AlertChange]:
    """Yield each alert before and after this evaluation. Any subset of them may be written."""
    history = [alert for alert in stored if alert.status.phase == AlertPhase.RESOLVED]
    active = {a.spec.key: a for a in stored if a.status.phase != AlertPhase.RESOLVED}
    evaluation = _Evaluation(stored, inputs)
    for problem in inputs.problems:
        yield evaluation.step(active.pop(problem.key, None), problem)
    if evaluation.is_storm:
        yield evaluation.step(active.pop(STORM.key, None), STORM)
    for alert in active.values():
        yield evaluation.step(alert, None)
    yield from (AlertChange(alert, None) for alert in _expired(history, inputs))


def owed(stored: Iterable[AnyAlert], receiver_uid: str) -> list[OwedNotification]:
    """Return what a receiver can be sent now: the next notification of each problem, by age."""
    by_problem: dict[str, OwedNotification] = {}
    for alert in sorted(stored, key=lambda alert: alert.status.fireTime.seconds):
        for delivery in alert.status.deliveries:
            if delivery.uid == receiver_uid and delivery.sent != alert.status.phase:
                phase = AlertPhase.RESOLVED if delivery.sent else AlertPhase.FIRING
                by_problem.setdefault(alert.spec.key, OwedNotification(alert, phase))
    return list(by_problem.values())


def mark_sent(alert: AnyAlert, sent: alerts_pb2.AlertDelivery) -> None:
    """Record in a copy of an alert that a receiver has accepted a notification."""
    delivery = next((item for item in alert.status.deliveries if item.uid == sent.uid), None)
    if delivery is None:  # A silence began during the delivery.
        alert.status.deliveries.append(sent)
    elif delivery.sent != AlertPhase.RESOLVED:
        delivery.sent = sent.sent


class _Evaluation:
    """Steps single alerts, and counts them against the limits."""

    def __init__(self, stored: Sequence[AnyAlert], inputs: AlertInputs) -> None:
        self.is_storm = False
        """Whether a limit has held back an alert."""
        self._inputs = inputs
        self._now = now = inputs.now
        self._settings = inputs.settings
        self._silences = [item for item in inputs.silences if now < item.spec.endTime.seconds]
        # The first two count by whether the object is in a namespace.
        self._open, self._fired = Counter[bool](), Counter[bool]()
        self._earlier_ends = defaultdict[tuple[str, str], list[int]](list)
        for alert in stored:
            spec, status = alert.spec, alert.status
            if status.HasField("fireTime") and 0 <= now - status.fireTime.seconds < BURST_WINDOW_S:
                self._fired[bool(spec.namespace)] += spec.key != STORM.key
            if status.phase != AlertPhase.RESOLVED:
                self._open[bool(spec.namespace)] += 1
            else:
                self._earlier_ends[spec.key, spec.reason].append(status.endTime.seconds)

    def step(self, old: AnyAlert | None, problem: AlertSpec | None) -> AlertChange:
        """Return what becomes of a problem's alert. At most one of the two is None."""
        if old is not None:
            alert = copy.copy(old)
        elif problem is not None and self._take(self._open, OPEN_MAX, problem):
            alert = _new_alert(self._inputs.audience, problem, self._now)
        else:
            return AlertChange(None, None)
        status = alert.status
        for time in (status.startTime, status.endTime):
            if time.seconds > self._now:  # The clock was set back.
                time.seconds = self._now
        if status.phase == AlertPhase.FIRING:
            self._step_firing(alert, is_present=problem is not None)
        elif problem is not None:
            self._step_pending(alert, problem)
        elif not status.HasField("endTime"):
            status.endTime.seconds = self._now
        elif self._has_stayed_away(alert, self._settings.fireAfterSeconds):
            return AlertChange(old, None)
        self._address(alert)
        return AlertChange(old, alert)

    def _step_pending(self, alert: AnyAlert, problem: AlertSpec) -> None:
        status = alert.status
        if status.HasField("endTime"):
            status.absentSeconds += self._now - status.endTime.seconds
            status.ClearField("endTime")
        if self._silence_of(alert.spec):  # It keeps the silenced reason, as reasons alternate.
            return
        lasted_s = self._now - status.startTime.seconds - status.absentSeconds
        fires = (
            lasted_s >= self._settings.fireAfterSeconds
            and not self._silence_of(problem)
            and self._take(self._fired, self._settings.burst, problem)
        )
        if fires or problem.reason != alert.spec.reason:
            alert.spec.CopyFrom(problem)
        if fires:
            status.phase, status.fireTime.seconds = AlertPhase.FIRING, self._now

    def _step_firing(self, alert: AnyAlert, *, is_present: bool) -> None:
        spec, status = alert.spec, alert.status
        recently = status.startTime.seconds - FLAP_WINDOW * self._settings.resolveAfterSeconds
        flaps = sum(end > recently for end in self._earlier_ends[spec.key, spec.reason])
        doublings = min(flaps, FLAP_DOUBLINGS_MAX)
        if is_present:
            status.ClearField("endTime")
        elif not status.HasField("endTime"):
            if self._inputs.is_over(spec.key):
                status.endTime.seconds = self._now
        elif self._has_stayed_away(alert, self._settings.resolveAfterSeconds << doublings):
            status.phase = AlertPhase.RESOLVED

    def _has_stayed_away(self, alert: AnyAlert, delay_s: int) -> bool:
        since = max(alert.status.endTime.seconds, self._inputs.watching_since)
        return self._now - since >= delay_s and self._inputs.is_over(alert.spec.key)

    def _take(self, used: Counter[bool], limit: int, problem: AlertSpec) -> bool:
        if problem is STORM:
            return True
        if used[bool(problem.namespace)] >= limit:
            self.is_storm = self.is_storm or not self._silence_of(problem)
            return False
        used[bool(problem.namespace)] += 1
        return True

    def _address(self, alert: AnyAlert) -> None:
        """List the receivers of an alert. One that has heard of it hears of its end in any case."""
        spec, status, inputs = alert.spec, alert.status, self._inputs
        remove_where(status.deliveries, lambda item: item.uid not in inputs.receivers)
        status.ClearField("silencedBy")
        if silence := self._silence_of(spec):
            status.silencedBy = silence
            remove_where(status.deliveries, lambda item: not item.sent)
        elif status.phase == AlertPhase.FIRING and not status.HasField("endTime"):
            known = {item.uid for item in status.deliveries}
            failing = spec.name if spec.resource == RECEIVERS.of(inputs.audience) else None
            for uid, name in inputs.receivers.items():
                if uid not in known and name != failing:
                    status.deliveries.add(receiver=name, uid=uid)

    def _silence_of(self, problem: AlertSpec) -> str:
        audience = self._inputs.audience
        return next((s.metadata.name for s in self._silences if _matches(s, audience, problem)), "")


def _matches(silence: AnySilence, audience: str, problem: AlertSpec) -> bool:
    spec = silence.spec
    if audience:
        is_in_scope = audience in (silence.metadata.namespace, spec.namespace)
    else:
        is_in_scope = not silence.metadata.namespace and spec.namespace in ("", problem.namespace)
    return (
        is_in_scope
        and spec.name in ("", problem.name)
        and spec.resource in ("", problem.resource)
        and spec.reason in ("", problem.reason)
    )


def _new_alert(audience: str, problem: AlertSpec, now: int) -> AnyAlert:
    alert: AnyAlert = alerts_pb2.ClusterAlert(spec=problem)
    if audience:
        alert = alerts_pb2.NamespaceAlert(spec=problem)
        alert.metadata.namespace = audience
    digest = hashlib.sha256(f"{problem.key} {now}".encode()).hexdigest()[:8]
    alert.metadata.name = "-".join((*re.findall("[a-z0-9]+", problem.name[:40]), digest))
    alert.status.phase, alert.status.startTime.seconds = AlertPhase.PENDING, now
    return alert


def _expired(history: Sequence[AnyAlert], inputs: AlertInputs) -> Iterator[AnyAlert]:
    room = {False: HISTORY_MAX, True: UNDELIVERED_MAX}
    for alert in sorted(history, key=lambda alert: -alert.status.endTime.seconds):
        is_owed = any(
            item.sent != AlertPhase.RESOLVED and item.uid in inputs.receivers
            for item in alert.status.deliveries
        )
        room[is_owed] -= 1
        # A cluster that was off for a week still sends what it owes.
        since = max(alert.status.endTime.seconds, inputs.watching_since if is_owed else 0)
        if room[is_owed] < 0 or inputs.now - since > HISTORY_S:
            yield alert
