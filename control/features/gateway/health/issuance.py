"""Explains why an automatic certificate of an Ingress or Gateway is pending or has failed.

It reads the unfiltered cluster, but says no more than the object's own Events do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.features.gateway.certificates.requesters import NO_SECRET, parse_requester
from holdfast.control.features.gateway.certificates.status import (
    CertificateState,
    certificate_statuses,
)
from holdfast.control.features.gateway.health import entrances
from holdfast.control.planning.diagnosis.result import ProblemState

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis

PROBLEMS_MAX = 20
"""The most problems of one object that are shown."""


def check_issuance(
    context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis, host: str = ""
) -> None:
    """Report the automatic certificates of a readable object, for one host or for all.

    Call it after the checks of the Secrets, because it withdraws their advice to fill a Secret by
    hand. A renewal that is merely due is no problem.
    """
    if context.is_brief and not diagnosis.problems:
        return
    if (requester := parse_requester(entry)) is None:
        return
    names, problems = {host, f"*.{host.partition('.')[2]}"}, []
    for status in certificate_statuses(context.cluster, entry, context.now):
        hosts = requester.hosts.get(status.secret, ())
        if host and status.secret != NO_SECRET and names.isdisjoint(hosts):
            continue
        problems += [problem.message for problem in status.problems]
        order, stored = status.order, status.certificate
        if order is None or status.state is CertificateState.VALID:
            continue
        diagnosis.hints[:] = [
            hint for hint in diagnosis.hints if hint.text not in entrances.SECRET_HINTS
        ]
        certified = stored.hosts if stored and stored.expires_at > context.now else frozenset()
        if status.state is CertificateState.DUE and set(hosts) & set(order.hosts) - certified:
            problems.append(
                f'the certificate from {order.issuer.name} for the Secret "{status.secret}" is '
                "pending"
            )
    # They explain a certificate that clients reject, and are notices while the old one is good.
    is_rejected = any(item.label == entrances.BAD_CERTIFICATE for item in diagnosis.lasting())
    state = ProblemState.LASTING if is_rejected else ProblemState.NOTICE
    for problem in problems[:PROBLEMS_MAX]:
        if problem not in diagnosis.problems:
            diagnosis.report(
                "CertificateNotIssued",
                problem,
                state=state,
                label=entrances.BAD_CERTIFICATE,
                blocks=False,
            )
