"""List the certificates of the Ingresses and Gateways that the built-in gateway serves.

As in `why`, whoever may read such an object sees its certificate's dates and problems, because
every client of the host receives that certificate. Nothing else of the Secret is sent.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cryptography import x509

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.gateway.certificates import requesters
from holdfast.control.features.gateway.certificates.requesters import CertificateRequester
from holdfast.control.features.gateway.certificates.status import CertificateState, evaluate
from holdfast.control.features.gateway.controllers.certificates import (
    UnusableSecretError,
    serving_certificate,
)
from holdfast.control.features.gateway.health.entrances import check_certificates
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.timeslice import Slices

EXAMINED_MAX = 2000
ROWS_MAX = 200
DETAILS_MAX = 10
"""The most hosts, objects and problems that are sent for one certificate."""


async def list_certificates(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send one row for each Secret, with problems and early expiries first. Raises ApiError."""
    namespace, slices = fields.text("namespace"), Slices()
    await viewer.client.list(INGRESSES, namespace, limit=1)  # The API authorizes and audits it.
    users: dict[ReconcileKey, list[CertificateRequester]] = {}
    for resource in requesters.RESOURCES:
        is_readable = viewer.may("list", resource, namespace)
        if not is_readable:
            continue
        for entry in viewer.cache.list(resource, namespace):
            if requesters.is_served(viewer.cache, entry):
                user = requesters.parse_tls(entry)
                for secret in user.hosts:
                    users.setdefault(ReconcileKey(entry.key.namespace, secret), []).append(user)
            await slices.pause()
    rows = []
    for key in list(users)[:EXAMINED_MAX]:
        rows.append(_row(viewer, key, users[key]))
        await slices.pause()
    rows.sort(key=lambda row: (not row["problems"], row["expiry"]))
    await send({"certificates": rows[:ROWS_MAX], "total": len(users)})


def _row(
    viewer: DashboardViewer, key: ReconcileKey, users: Sequence[CertificateRequester]
) -> dict[str, Any]:
    hosts = sorted({host for user in users for host in user.hosts[key.name]})[:DETAILS_MAX]
    parsed = (requesters.parse_requester(user.entry) for user in users)
    automatic = [item for item in parsed if item and key.name in item.hosts]
    status = evaluate(viewer.cache, key, automatic, viewer.clock(), None)
    expiry, rejections = _served(viewer, key, hosts)
    is_ordered = status.state is CertificateState.DUE
    problems = [problem.message for problem in status.problems]
    if expiry or not automatic:
        problems += rejections
    return {
        "namespace": key.namespace,
        "secret": key.name,
        "hosts": hosts,
        "users": [user.entry.key._asdict() for user in users[:DETAILS_MAX]],
        "issuer": status.order.issuer.name if status.order else "",
        "expiry": expiry,
        "renewal": status.due_at or 0,
        "isOrdered": is_ordered,
        "problems": list(dict.fromkeys(problems))[:DETAILS_MAX],
    }


def _served(
    viewer: DashboardViewer, key: ReconcileKey, hosts: list[str]
) -> tuple[float, list[str]]:
    """Return when a Secret's certificate expires, or 0, and why clients would reject it."""
    if (entry := viewer.cache.get("secrets", key.namespace, key.name)) is None:
        return 0, [f'the Secret "{key.name}" does not exist']
    try:
        certificate = serving_certificate(entry.message)
    except UnusableSecretError as error:
        return 0, [f'the Secret "{key.name}" {error}']
    diagnosis = Diagnosis()
    for host in hosts:
        check_certificates([certificate], host, viewer.clock(), diagnosis)
    leaf = x509.load_pem_x509_certificate(certificate.chain_pem)
    return leaf.not_valid_after_utc.timestamp(), diagnosis.causes
