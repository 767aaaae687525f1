"""The controllers that sign approved CertificateSigningRequests and delete old ones.

As in Kubernetes, a request is kept for an hour after it was denied, failed or received its
certificate, and for a day otherwise.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from holdfast.api.certificates.v1 import certificates_pb2
from holdfast.api.objects import signers
from holdfast.api.objects.rules.certificate_requests import (
    APPROVED,
    FAILED,
    RESOURCE,
    has_condition,
)
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent

SETTLED_S = 3600.0
"""How long a request is kept after it was denied, failed or received its certificate."""
PENDING_S = 86400.0
"""How long any other request is kept."""

Certify = Callable[[certificates_pb2.CertificateSigningRequestSpec], bytes]
"""Returns the certificate for a request, or raises ValueError with the reason why it cannot."""


class CsrSigningController:
    """Signs approved requests for client certificates."""

    name = "certificate-signer"
    interval_s = 0.0

    def __init__(self, certify: Certify) -> None:
        self._certify = certify
        self.event_handlers: Mapping[str, EventHandler] = {RESOURCE: own_key}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Write the certificate, or a Failed condition, to the request's status."""
        entry = view.get(RESOURCE, "", key.name)
        if entry is None or not _needs_signing(entry.message):
            return NOTHING
        new: certificates_pb2.CertificateSigningRequest = entry.copy_message()
        try:
            new.status.certificate = self._certify(new.spec)
        except ValueError as error:
            new.status.conditions.add(
                type=FAILED, status="True", reason="SignerValidationFailure", message=str(error)
            )
        return Decision([WriteAction(Intent.update_of(entry, new, "status"))])


def _needs_signing(request: Any) -> bool:
    return (
        request.spec.signerName == signers.CLIENTS
        and has_condition(request, APPROVED)
        and not has_condition(request, FAILED)
        and not request.status.certificate
    )


class CsrCleanerController:
    """Deletes old requests, which are no longer needed once the certificate has been fetched."""

    name = "certificate-cleaner"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {RESOURCE: own_key}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Delete the request if it has expired."""
        entry = view.get(RESOURCE, "", key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            return NOTHING
        expires_at = min(_expiry_times(entry.message))
        if now < expires_at:
            return Decision(requeue_at=expires_at)
        return Decision([WriteAction(Intent.deletion_of(entry))])


def _expiry_times(request: Any) -> Iterator[float]:
    """Yield each time at which the request expires. The earliest one applies."""
    issued = bool(request.status.certificate)
    if not request.status.conditions:
        yield request.metadata.creationTimestamp.seconds + PENDING_S
    for condition in request.status.conditions:
        settled = issued or condition.type != APPROVED
        yield condition.lastUpdateTime.seconds + (SETTLED_S if settled else PENDING_S)


CLEANER_REGISTRATION = ControllerRegistration(
    create=lambda _: CsrCleanerController(), runs_in_plan=True, order=190
)


SIGNER_REGISTRATION = ControllerRegistration(
    create=lambda context: (
        CsrSigningController(keys.certify) if (keys := context.credentials) else None
    ),
    runs_in_plan=False,
    order=360,
)
