"""Reads and builds the Secrets that hold automatic certificates.

A Secret is ours if it has `ORDER_ANNOTATION`, and no other is ever written. It has no owner, so an
Ingress that is deleted and created again finds its certificate and orders no duplicate.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.control.features.gateway.certificates.renewal_info import SCHEDULE_ANNOTATION
from holdfast.control.features.gateway.certificates.requesters import has_cert_manager_annotations
from holdfast.control.features.gateway.controllers.certificates import serving_certificate

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.control.features.gateway.certificates.orders import CertificateOrder

ORDER_ANNOTATION = "holdfast.dev/certificate-order"
"""The identity of the order that the certificate came from."""
TLS_TYPE = "kubernetes.io/tls"
RENEWAL_FRACTION = 2 / 3
JITTER_FRACTION = 1 / 30
"""Renewal is later by up to this part of the lifetime, which is 3 of 90 days."""


class StoredCertificate(NamedTuple):
    """The first certificate of a usable Secret."""

    leaf: x509.Certificate
    hosts: frozenset[str]

    @property
    def expires_at(self) -> float:
        """The end of its validity, in Unix seconds."""
        return self.leaf.not_valid_after_utc.timestamp()

    @property
    def jitter(self) -> float:
        """A number from 0 to 1. It comes from the serial number, so all leaders agree."""
        return self.leaf.serial_number % 1009 / 1009

    @property
    def renew_at(self) -> float:
        """When to replace it, unless its issuer asks for an earlier time."""
        start = self.leaf.not_valid_before_utc.timestamp()
        jitter = JITTER_FRACTION * self.jitter
        return start + (self.expires_at - start) * (RENEWAL_FRACTION + jitter)

    def is_issued_by(self, ca: x509.Certificate) -> bool:
        """Return whether the CA has signed it."""
        try:
            self.leaf.verify_directly_issued_by(ca)
        except (ValueError, TypeError, InvalidSignature):
            return False
        return True


def read_certificate(secret: Secret) -> StoredCertificate | None:
    """Return a Secret's certificate, or None if the gateway cannot serve it for any host."""
    try:
        leaf = x509.load_pem_x509_certificate(serving_certificate(secret).chain_pem)
        alt_names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (
        ValueError,
        x509.ExtensionNotFound,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):
        return None
    return StoredCertificate(leaf, frozenset(alt_names.get_values_for_type(x509.DNSName)))


def is_from_cluster_ca(secret: Secret) -> bool:
    """Return whether the issuer cluster-ca has written a Secret. No other adds a `ca.crt`."""
    return ORDER_ANNOTATION in secret.metadata.annotations and "ca.crt" in secret.data


def write_rejection(secret: Secret) -> str:
    """Return why an existing Secret must not be written, as the end of a sentence, or ""."""
    metadata = secret.metadata
    if ORDER_ANNOTATION not in metadata.annotations or has_cert_manager_annotations(metadata):
        return "is not managed by Holdfast"
    return "is immutable" if secret.immutable else ""


def build_secret(
    order: CertificateOrder, data: Mapping[str, bytes], existing: Secret | None
) -> Secret:
    """Return the Secret with a new certificate. The labels and keys that others added are kept."""
    secret = Secret(type=TLS_TYPE)
    if existing is not None:
        secret.CopyFrom(existing)
        secret.data.pop("ca.crt", None)
        secret.metadata.annotations.pop(SCHEDULE_ANNOTATION, None)
    secret.metadata.namespace, secret.metadata.name = order.namespace, order.secret
    secret.metadata.annotations.update(
        {ORDER_ANNOTATION: order.identity, ISSUER_ANNOTATION: order.issuer.name}
    )
    secret.data.update(data)
    return secret
