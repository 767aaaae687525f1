"""Remembers which webhooks fail, and which of the cluster's own writes admission keeps denying.

The leader's control process sees all of these: followers and API workers pass on every write that
needs a webhook, and controllers and node agents write through no other process.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1.admissionregistration_pb2 import (
        MutatingWebhook,
        ValidatingWebhook,
    )
    from holdfast.control.admission.request import AdmissionAttributes

DENIALS_MAX = 1000
"""The most denied writes that are remembered. Further ones wait until one of them has ended."""
RETRY_S_MAX = 90.0
"""A write that is not retried for this long is no longer wanted. Controllers retry within 30 s."""
ERROR_CHARACTERS_MAX = 400
WORKLOAD_PARTS = frozenset(("jobs.batch", "persistentvolumeclaims", "pods", "replicasets.apps"))
"""If one of these cannot be created, that is the problem of the object that needs it."""
_CONVERSION = "conversion/"


class FailureStreak(NamedTuple):
    """Failures without a success between them. Times are in Unix seconds."""

    first_at: float
    last_at: float
    attempts: int
    error: str


def extend_streak(streak: FailureStreak | None, error: str, now: float) -> FailureStreak:
    """Return a streak after one more failure."""
    first_at, attempts = (streak.first_at, streak.attempts) if streak else (now, 0)
    return FailureStreak(first_at, now, attempts + 1, error[:ERROR_CHARACTERS_MAX])


def webhook_id(configuration: Key, name: str) -> str:
    """Return what identifies a webhook among those of all configurations."""
    return f"{configuration.resource}/{configuration.name}/{name}"


def fails_closed(webhook: MutatingWebhook | ValidatingWebhook) -> bool:
    """Return whether some writes are rejected if a webhook cannot be called."""
    return webhook.failurePolicy != "Ignore" and bool(webhook.rules)


def conversion_id(resource: str) -> str:
    """Return what identifies the conversion webhook of a custom resource among all webhooks."""
    return _CONVERSION + resource


class DeniedWrite(NamedTuple):
    """A write of a controller or a node agent, and what denies it."""

    guard: Key
    """A webhook configuration, or the binding of a policy."""
    webhook: str
    """The name of the webhook in that configuration, or ""."""
    caller: str
    target: Key


class AdmissionHistory:
    """The input of the health rules of webhooks and policies. `clock` returns Unix seconds."""

    def __init__(self, clock: Callable[[], float] = lambda: 0.0) -> None:
        self.probes: dict[str, FailureStreak | None] = {}
        """By the ID of each webhook that was probed, its failed probes, or None after a success."""
        self.calls: dict[str, FailureStreak] = {}
        """By the ID of a probed webhook, the failed calls for which writes were rejected."""
        self.denials: dict[DeniedWrite, FailureStreak] = {}
        """The one that was denied last comes last."""
        self._clock = clock

    def probed_conversions(self) -> list[str]:
        """Return the custom resources whose conversion webhooks were probed."""
        keys = (key for key in self.probes if key.startswith(_CONVERSION))
        return [key.removeprefix(_CONVERSION) for key in keys]

    def record_probe(self, webhook: str, error: str) -> None:
        """Record why no connection to a webhook could be opened, or "" if one could."""
        before = self.probes.get(webhook)
        self.probes[webhook] = extend_streak(before, error, self._clock()) if error else None
        if before and not error:
            self.calls.pop(webhook, None)

    def record_call(self, webhook: str, error: str) -> None:
        """Record why a call failed, or "" if the webhook has answered."""
        if not error:
            self.calls.pop(webhook, None)
        elif webhook in self.probes:
            self.calls[webhook] = extend_streak(self.calls.get(webhook), error, self._clock())

    def forget(self, webhook: str) -> None:
        """Drop what is known about a webhook that was removed, or now has another server."""
        self.probes.pop(webhook, None)
        self.calls.pop(webhook, None)

    def record_decision(
        self, guard: Key, request: AdmissionAttributes, error: str = "", webhook: str = ""
    ) -> None:
        """Record why a write was denied, or "" if it was allowed. Users' writes are ignored."""
        if not (error or self.denials) or request.dry_run or not request.caller.is_system_component:
            return
        is_creation = request.operation == "CREATE" and not request.subresource
        if is_creation and request.kind.resource in WORKLOAD_PARTS:
            return
        # A new object may get another name at each attempt.
        target = Key(request.kind.resource, request.namespace, "" if is_creation else request.name)
        write, now = DeniedWrite(guard, webhook, request.caller.name, target), self._clock()
        while (oldest := next(iter(self.denials), None)) is not None:
            if now < self.denials[oldest].last_at + RETRY_S_MAX:
                break
            del self.denials[oldest]
        before = self.denials.pop(write, None)
        if error and len(self.denials) < DENIALS_MAX:
            self.denials[write] = extend_streak(before, error, now)
