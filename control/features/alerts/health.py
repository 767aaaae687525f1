"""The health rules of receivers and alerts. A receiver that fails is a problem like any other.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.features.alerts import alerts
from holdfast.control.planning.diagnosis.result import Diagnosis

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.rules import HealthRules


def _diagnose_receiver(_context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    receiver, key = entry.message, entry.key
    gets = "heartbeats" if receiver.spec.heartbeatSeconds else "alerts"
    diagnosis = Diagnosis(summary=f"it gets {gets}")
    if not receiver.status.conditions:
        diagnosis.await_controller()
    elif failure := alerts.failure_of(receiver):
        step, verb = "correct its URL or repair the service, and then test it", "test"
        if failure.reason == alerts.RESTORED:
            step, verb = (
                "if this cluster replaces the original, resume it, or else remove it",
                "resume",
            )
        command = f"holdfast alerts {verb} {key.name}" + (key.namespace and f" -n {key.namespace}")
        cause, since = f"it gets no {gets}: {failure.message}", failure.lastTransitionTime.seconds
        diagnosis.report(failure.reason, cause, steps=[RecoveryStep(step, (command,))], since=since)
    return diagnosis


def _diagnose_alert(_context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    spec, status = entry.message.spec, entry.message.status
    diagnosis = Diagnosis(summary="it is resolved")
    if status.phase != alerts.AlertPhase.RESOLVED:
        diagnosis.note(
            "AlertOpen", f"{alerts.subject(spec)}: {spec.cause}", spec.step, spec.command
        )
    if status.silencedBy:
        diagnosis.note("AlertSilenced", f'it is silenced by "{status.silencedBy}"')
    for delivery in status.deliveries:
        if delivery.sent != status.phase:
            diagnosis.note("AlertNotSent", f'the receiver "{delivery.receiver}" has yet to get it')
    return diagnosis


def register(rules: HealthRules) -> None:
    """Add the rules."""
    for resource in alerts.RECEIVERS:
        rules.add(resource, _diagnose_receiver, condition=None)
    for resource in alerts.ALERTS:
        rules.add(resource, _diagnose_alert, rank=None, condition=None)
