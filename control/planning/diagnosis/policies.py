"""Diagnoses objects that block others: disruption budgets, quotas and certificate requests.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import eviction, readiness
from holdfast.api.values import quantity
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def covered_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry | None]:
    """Yield the active pods that a disruption budget covers, and None for every other pod.

    The Nones let the caller pause a long search.
    """
    selector = eviction.selector(entry.message)
    for pod in context.list("pods", entry.key.namespace):
        selected = selector.matches(pod.labels)
        yield pod if selected and readiness.pod_active(pod.message) else None


def disruption_budget(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report whether a PodDisruptionBudget allows evictions. `pods` are the pods that it covers."""
    status = entry.message.status
    diagnosis = Diagnosis(
        summary=f"it allows {format_count(status.disruptionsAllowed, 'eviction')}"
    )
    allowed = readiness.condition(status.conditions, eviction.ALLOWED)
    if not pods and context.may("list", "pods", entry.key.namespace):
        diagnosis.note("NoPodsSelected", "its selector matches no pod, so it protects nothing")
    elif allowed is not None and allowed.status == "False" and allowed.message:
        diagnosis.note("NoDisruptionAllowed", f"it allows no eviction: {allowed.message}")
    elif not status.disruptionsAllowed:
        diagnosis.note(
            "NoDisruptionAllowed",
            f"it allows no eviction, so a drain would wait: it needs "
            f"{format_count(status.desiredHealthy, 'healthy pod')} and has {status.currentHealthy}",
        )
        if status.desiredHealthy >= status.expectedPods:
            diagnosis.suggest("add a replica, or let the budget allow one unavailable pod")
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def diagnose_quota(
    _context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report the limits of a ResourceQuota that have been reached."""
    diagnosis = Diagnosis(summary="none of its limits is reached")
    for name, limit in sorted(entry.message.spec.hard.items()):
        counter = entry.message.status.used.get(name)
        used = counter.string if counter is not None else "0"
        if quantity.parse(used) >= quantity.parse(limit.string):
            diagnosis.note(
                "QuotaReached", f"its limit for {name} is reached: {used} of {limit.string} in use"
            )
    return diagnosis


def certificate_request(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what a CertificateSigningRequest is waiting for."""
    diagnosis, message = generic.diagnose(context, entry), entry.message
    diagnosis.summary = "its certificate was issued"
    if diagnosis.problems or message.status.certificate:
        return diagnosis
    if readiness.is_true(message.status.conditions, "Approved"):
        diagnosis.note(
            "WaitingForSigner",
            f'it is approved and waits for the signer "{message.spec.signerName}"',
        )
    else:
        command = f"holdfast certificate approve {shlex.quote(entry.key.name)}"
        diagnosis.note(
            "WaitingForApproval",
            "it waits for approval",
            "check the requester and the request, then approve it",
            command,
        )
    return diagnosis
