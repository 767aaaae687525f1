"""Queue and rate-limit the Kubernetes Events of one node.

Warnings are always recorded, and repeats are counted rather than duplicated. A token bucket per
node limits Normal events: the least useful ones (Pulled, Created) are dropped first, and all drops
are counted. When the control plane throttles Events, only warnings are sent for a while, and
rejected warnings are retried.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import EventCorrelator, EventWrite, RecordedEvent
from holdfast.node.machine.instructions import AnnotatedPodEvent, AnyPodEvent

COMPONENT = "kubelet"
"""The source of a node's Events, by which clients of Kubernetes select them."""
BURST = 10.0
REFILL_PER_S = 1.0
REAL_NODE_SCALE = 10
"""A real node's token bucket is this many times larger and faster than a simulated node's.

Simulated nodes start pods far faster, and thousands of them share a process.
"""
REMEMBERED_MAX = 128
"""The most sent Events that are remembered, so that repeats can be counted."""
WAITING_MAX = 500
"""The most Events that can wait to be sent."""
TAKEN_MAX = 100
"""The most Events that are sent in one batch."""
_SEVERITIES = {str(severity): severity for severity in events.EventSeverity}
_LOW_PRIORITY_TOKENS_MIN = 8.0
_LOW_PRIORITY = frozenset({"Created", "Pulled"})
"""Reasons that are recorded only while the bucket is nearly full.

Starting a single pod then records every step, while starting many at once records only Started.
"""


class NodeEventRecorder:
    """Collects one node's Events until `take` hands them to the writer.

    `scale` multiplies the size and the refill rate of the token bucket.
    """

    def __init__(self, node_name: str, scale: int = 1) -> None:
        self._source = events.EventSource(COMPONENT, node_name)
        self._tokens = BURST
        self._cost = 1 / scale
        self._filled_at = 0.0
        self._number = 0
        self._quiet_until = 0.0
        self._rate_limited = 0
        self._correlator = EventCorrelator(WAITING_MAX, REMEMBERED_MAX)

    def __len__(self) -> int:
        return len(self._correlator)

    @property
    def dropped(self) -> int:
        """The number of Events that were dropped or rejected."""
        return self._rate_limited + self._correlator.dropped

    def record(self, involved: core.ObjectReference, event: AnyPodEvent, now: float) -> bool:
        """Queue an Event, and return False if it was dropped.

        `involved` refers to the object that the Event is about. Leave its fieldPath empty, because
        this method derives it from `event.container`.
        """
        if not self._admit(event, now):
            return False
        self._queue(copy_of(involved), event, now)
        return True

    def record_for_pod(self, pod: core.Pod, event: AnyPodEvent, now: float) -> bool:
        """Like `record`. The reference to the pod is built only if the Event is kept."""
        if not self._admit(event, now):
            return False
        meta = pod.metadata
        reference = core.ObjectReference(
            apiVersion="v1", kind="Pod", namespace=meta.namespace, name=meta.name, uid=meta.uid
        )
        self._queue(reference, event, now)
        return True

    def _admit(self, event: AnyPodEvent, now: float) -> bool:
        is_admitted = event.type != "Normal" or self._has_room(event.reason, now)
        self._rate_limited += not is_admitted
        return is_admitted

    def _queue(self, reference: core.ObjectReference, event: AnyPodEvent, now: float) -> None:
        if event.container:
            reference.fieldPath = f"spec.containers{{{event.container}}}"
        info = events.EventInfo(_SEVERITIES[event.type], event.reason, event.message)
        recorded = RecordedEvent(reference, info, self._source)
        if isinstance(event, AnnotatedPodEvent):
            recorded = recorded._replace(info=events.AnnotatedEventInfo(*info, event.annotations))
        self._correlator.add(recorded, now)

    def take(self, now: float) -> list[EventWrite]:
        """Return the Events to send now. Call `record_result` for each before taking more."""
        return self._correlator.take(TAKEN_MAX, now, self._suffix)

    def record_result(self, pending_event: EventWrite, error: ApiError | None, now: float) -> None:
        """Record the outcome of a sent Event. `error` is None if it was stored."""
        if error is None or (error.reason is Reason.ALREADY_EXISTS and not pending_event.is_update):
            # It may have been stored by an attempt whose response was lost.
            self._correlator.mark_stored(pending_event)
            return
        self._quiet_until = max(self._quiet_until, now + error.retry_after_s)
        transient = error.retry_after_s or error.reason in (Reason.UNAVAILABLE, Reason.TIMEOUT)
        expired = pending_event.is_update and error.reason is Reason.NOT_FOUND
        is_warning = pending_event.recorded.info.severity is events.EventSeverity.WARNING
        should_retry = expired or (is_warning and transient)
        self._correlator.mark_failed(
            pending_event, now, now + error.retry_after_s if should_retry else None
        )

    def _has_room(self, reason: str, now: float) -> bool:
        self._tokens = min(BURST, self._tokens + (now - self._filled_at) * REFILL_PER_S)
        self._filled_at = now
        min_tokens = _LOW_PRIORITY_TOKENS_MIN if reason in _LOW_PRIORITY else self._cost
        if now < self._quiet_until or self._tokens < min_tokens:
            return False
        self._tokens -= self._cost
        return True

    def _suffix(self) -> str:
        """Return a new suffix that makes an Event's name unique."""
        self._number += 1
        return f"{self._number:x}"
