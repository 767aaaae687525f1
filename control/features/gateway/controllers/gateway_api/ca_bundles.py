"""Resolves the caCertificateRefs of Gateways and BackendTLSPolicies.

Only parsed certificates reach the routing table, and no message quotes an object's data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from holdfast.control.features.gateway.controllers.gateway_api.objects import SpecError, Tree
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
    from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex

BUNDLE_BYTES_MAX = 64 << 10
"""The most bytes of one list of references."""
CACHED_MAX = 128
INVALID_REFERENCE = "InvalidCACertificateRef"
NO_VALID_CERTIFICATE = "NoValidCACertificate"
_KEY = "ca.crt"
_RESOURCES = {"ConfigMap": "configmaps", "Secret": "secrets"}


class CaBundle(NamedTuple):
    """What a list of references amounts to."""

    pem: bytes
    """The certificates of the valid references."""
    error: SpecError | None
    """Why the first invalid reference is invalid."""

    @property
    def rejection(self) -> SpecError | None:
        """The error if nothing can be verified."""
        message = self.error.message if self.error else "The field caCertificateRefs is empty"
        return None if self.pem else SpecError(message, NO_VALID_CERTIFICATE)


def resolve_bundle(
    view: RecordingView,
    grants: GrantIndex,
    referrer: ReconcileKey,
    references: Iterable[Tree],
    kind_reason: str,
) -> CaBundle:
    """Return the certificates. `kind_reason` is the reason for a reference of another kind."""
    pem, first_error = b"", None
    for reference in references:
        group, kind = reference.get("group", ""), reference["kind"]
        namespace, name = reference.get("namespace") or referrer.namespace, reference["name"]
        try:
            if group or kind not in _RESOURCES:
                raise SpecError(
                    f"A CA certificate must be in a ConfigMap or Secret, not in a {kind} of the"
                    f' group "{group}"',
                    kind_reason,
                )
            grants.check(view, referrer, kind, namespace, name)
            pem += _read(view, kind, namespace, name, BUNDLE_BYTES_MAX - len(pem))
        except SpecError as error:
            first_error = first_error or error.with_traceback(None)
    return CaBundle(pem, first_error)


def _read(view: RecordingView, kind: str, namespace: str, name: str, bytes_max: int) -> bytes:
    entry = view.get(_RESOURCES[kind], namespace, name)
    if entry is None:
        problem = "does not exist"
    elif not (text := entry.message.data.get(_KEY)):
        problem = f"has no {_KEY}"
    elif len(text) > bytes_max:
        problem = f"brings the CA certificates to more than {BUNDLE_BYTES_MAX} bytes"
    elif pem := _certificates(text.encode() if isinstance(text, str) else text):
        return pem
    else:
        problem = f"has a {_KEY} that is not a PEM certificate"
    raise SpecError(f"The {kind} {namespace}/{name} {problem}", INVALID_REFERENCE)


@sized_cache(CACHED_MAX, bytes_max=8 << 20)
def _certificates(text: bytes) -> bytes:
    try:
        certificates = x509.load_pem_x509_certificates(text)
    except (ValueError, x509.InvalidVersion):
        return b""
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates)
