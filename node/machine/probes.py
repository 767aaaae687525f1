"""Schedule one probe of one container and apply its thresholds.

Thresholds and delays follow Kubernetes, with one difference. Until a container first becomes ready,
readiness and startup probes are repeated after 0.1 s, 0.2 s, 0.4 s and so on up to their period. A
server that needs a moment to listen thus joins its Service without waiting a full period. At most
one failure per period counts, so a container still has failureThreshold full periods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import probe_failures
from holdfast.api.objects.first_request import FirstRequest
from holdfast.api.objects.listening_ports import PodListeners, PortWait, PortWaitKind
from holdfast.node.machine.events import ProbeKind

_EAGER_FIRST_S = 0.1
"""The first delay of the extra ("eager") probes that run until a container is first ready."""
FIRST_ANSWER_S = 30
"""How long a first request waits. Further requests would only queue up behind a slow one."""
_FIRST_REQUEST_PERIOD_S, _FIRST_REQUEST_PAUSE_S = 1, 0.2
"""The least time between the starts of two attempts, and between one's end and the next."""
_FIRST_REQUEST_EVENT_S = 10.0
"""How often the same failure of a first request is reported."""
_WAITING_POLL_S, _OBSERVING_POLL_S = (0.1, 1.0), (1.0, 60.0)
"""The least and the most time between two reads of a pod's sockets. It grows with the pod's age."""


class ProbeState:
    """The state of one probe.

    `ok` is its result, or None for a startup probe that is undecided. `next_at` is the time of the
    next run in Unix seconds.
    """

    __slots__ = (
        "_counts_at",
        "_eager_s",
        "_failures",
        "_reported",
        "_sent_at",
        "_successes",
        "in_flight",
        "kind",
        "next_at",
        "ok",
        "period_s",
        "probe",
    )

    def __init__(
        self, kind: ProbeKind, probe: core.Probe, started_at: float, *, ready: bool = False
    ) -> None:
        """Create the state of a probe for a container that started at `started_at`.

        Pass `ready` for a container that was ready before the agent restarted, so that it stays so.
        """
        self.kind = kind
        self.probe = probe
        self.period_s = float(probe.periodSeconds or 10)
        self.next_at = started_at + probe.initialDelaySeconds
        self.in_flight = False
        self.ok: bool | None = None
        if kind is not ProbeKind.STARTUP:
            self.ok = ready or kind is ProbeKind.LIVENESS
        self._successes = self._failures = 0
        self._eager_s = self.period_s if self.ok else _EAGER_FIRST_S
        self._sent_at = 0.0
        self._reported = ""  # The last failure for which `is_new_cause` held.
        self._counts_at = -math.inf  # Failures of probes sent before this time do not count.

    @property
    def fatal(self) -> bool:
        """Whether the result requires the container to be stopped."""
        return self.ok is False and not self.kind.decides_readiness

    def due(self, now: float) -> bool:
        """Return whether the probe should run now."""
        return not self.in_flight and now >= self.next_at

    def mark_sent(self, now: float) -> None:
        """Record that the probe was sent. The period is measured from one send to the next."""
        self.in_flight = True
        self._sent_at = now

    def record_result(self, ok: bool | None, now: float) -> bool:
        """Record a result, and return whether it is a failure that deserves an Event.

        `ok` is None if the probe could not be run, which leaves the counts unchanged.
        """
        self.in_flight = False
        self.next_at = self._sent_at + self.period_s
        if ok:
            self._eager_s = self.period_s
            self._failures = 0
            self._successes += 1
            if self._successes >= (self.probe.successThreshold or 1):
                self.ok = True
            return False
        if ok is not None:
            self._fail()
        is_eager = self._eager_s < self.period_s
        if is_eager:
            self.next_at = now + self._eager_s
            if self._counts_at > now:
                self.next_at = min(self.next_at, self._counts_at)
            self._eager_s *= 2
        return not is_eager or self.fatal

    def is_new_cause(self, message: str) -> bool:
        """Return whether a failure deserves an Event at once, and if so, remember it.

        That is one which says more than that the container is still starting.
        """
        if message == self._reported or not self._names_cause(message):
            return False
        self._reported = message
        return True

    def _names_cause(self, message: str) -> bool:
        return bool(probe_failures.listeners_in(message))

    def _fail(self) -> None:
        self._successes = 0
        if self._sent_at < self._counts_at:
            return
        self._counts_at = self._sent_at + self.period_s
        self._failures += 1
        if self._failures >= (self.probe.failureThreshold or 3):
            self.ok = False


class FirstRequestState(ProbeState):
    """The state of a container's first request, which is repeated until it has been answered."""

    __slots__ = ("_event_at",)

    def __init__(self, request: FirstRequest, started_at: float) -> None:
        probe = core.Probe(timeoutSeconds=FIRST_ANSWER_S, periodSeconds=_FIRST_REQUEST_PERIOD_S)
        action = probe.handler.httpGet
        action.path, action.port.intVal = request.path, request.port
        action.scheme = "HTTPS" if request.uses_tls else "HTTP"
        action.httpHeaders.add(name="Host", value=request.host)
        action.httpHeaders.add(name="X-Forwarded-Proto", value=request.scheme)
        super().__init__(ProbeKind.FIRST_REQUEST, probe, started_at)
        self._event_at = started_at + _FIRST_REQUEST_EVENT_S

    def record_result(self, ok: bool | None, now: float) -> bool:
        """Record a result, and return whether it is a failure that deserves an Event."""
        self.in_flight, self.ok = False, bool(ok)
        self.next_at = max(self._sent_at + self.period_s, now + _FIRST_REQUEST_PAUSE_S)
        if ok or now < self._event_at:
            return False
        self._event_at = now + _FIRST_REQUEST_EVENT_S
        return True

    def _names_cause(self, message: str) -> bool:
        return super()._names_cause(message) or not probe_failures.is_connection_refused(message)


class ListenerState(ProbeState):
    """The state of the polls for a pod's listening sockets, which go on while its container runs.

    `ok` says that the pod does not wait for a port, or no longer does. `listeners` is the result of
    the last poll, or None before the first.
    """

    __slots__ = ("_since", "listeners", "wait")

    def __init__(self, wait: PortWait | None, started_at: float) -> None:
        super().__init__(ProbeKind.LISTENING, core.Probe(), started_at, ready=wait is None)
        self.wait, self._since = wait, started_at
        self.listeners: PodListeners | None = None
        self._schedule(started_at)

    @property
    def follows_health_check(self) -> bool:
        """Whether the next poll comes after the health check has passed, and decides on a wait."""
        is_initializing = self.wait is not None and self.wait.kind is PortWaitKind.INITIALIZING
        return is_initializing and self.listeners is None

    @property
    def obstacle(self) -> str:
        """What the pod is waiting for, or "". Its health check does not run meanwhile."""
        if self.wait is None or self.follows_health_check:
            return ""
        return self.wait.describe(self.listeners or PodListeners())

    def record_listeners(self, listeners: PodListeners | None, now: float) -> None:
        """Record the result of a poll, which is None if it has failed."""
        if self.follows_health_check:
            self._since = now
            if listeners is None or not listeners.are_all_local:
                self.wait = None
        if listeners is not None:
            self.listeners = listeners
        if (wait := self.wait) is not None:
            is_met = listeners is not None and wait.is_met_by(listeners)
            self.wait = None if is_met or now >= self._since + wait.limit_s else wait
        self.in_flight, self.ok = False, self.wait is None
        self._schedule(now)

    def _schedule(self, now: float) -> None:
        (least_s, most_s), share = (_OBSERVING_POLL_S, 0.5) if self.ok else (_WAITING_POLL_S, 0.1)
        self.next_at = now + min(most_s, max(least_s, share * (now - self._since)))
