"""Parsing of X.509 certificates: their subject, issue time and validity period.

It is used to authenticate peers, to renew an agent's own certificate in time, and to read the CA
certificate in a join token. Every serial number in a cluster starts with the issue time in
milliseconds, so revoking all certificates issued before some time needs no list of serials.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity

SERIAL_RANDOM_BITS = 96
"""The number of random low bits in a serial number. The issue time is in the bits above them."""
RENEW_SHARE = 2 / 3
"""A certificate is renewed after this fraction of its lifetime. The kubelet uses 0.7 to 0.9."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """A parsed certificate."""

    identity: Identity
    issued_at_ms: int
    """The issue time from the serial number, in Unix milliseconds."""
    not_before: float
    """The start of validity in Unix seconds."""
    not_after: float
    """The end of validity in Unix seconds."""
    x509: x509.Certificate

    @property
    def renew_at(self) -> float:
        """The time at which to renew the certificate, in Unix seconds."""
        return self.not_before + (self.not_after - self.not_before) * RENEW_SHARE

    @property
    def der(self) -> bytes:
        return self.x509.public_bytes(Encoding.DER)

    @property
    def pem(self) -> bytes:
        return self.x509.public_bytes(Encoding.PEM)

    def issued_by(self, ca: Certificate) -> bool:
        """Return whether the given CA signed this certificate and is named as its issuer."""
        try:
            self.x509.verify_directly_issued_by(ca.x509)
        except (InvalidSignature, UnsupportedAlgorithm, ValueError, TypeError):
            return False
        return True

    def issuer_among(self, trusted: Iterable[Certificate]) -> Certificate | None:
        """Return the CA that issued this certificate, or None if it is none of these."""
        return next(filter(self.issued_by, trusted), None)

    def fingerprint(self) -> str:
        """Return the certificate's SHA-256 in hexadecimal.

        A CA's fingerprint identifies a cluster.
        """
        return self.x509.fingerprint(hashes.SHA256()).hex()


def from_pem(pem: bytes, source: str = "the certificate") -> Certificate:
    """Parse the first certificate in PEM data.

    Raises ApiError (BadRequest). `source` is what the error message calls the data, such as a path.
    """
    try:
        return _read(x509.load_pem_x509_certificate(pem))
    except ValueError:
        raise ApiError(Reason.BAD_REQUEST, f"{source} is not a certificate in PEM form") from None


def all_from_pem(pem: bytes, source: str = "the certificate") -> tuple[Certificate, ...]:
    """Parse one or more certificates. Raises ApiError like `from_pem`."""
    try:
        return tuple(map(_read, x509.load_pem_x509_certificates(pem)))
    except ValueError:
        raise ApiError(Reason.BAD_REQUEST, f"{source} is not a certificate in PEM form") from None


def from_der(der: bytes, source: str = "the certificate") -> Certificate:
    """Parse a DER certificate. Raises ApiError (BadRequest)."""
    try:
        return _read(x509.load_der_x509_certificate(der))
    except ValueError:
        raise ApiError(Reason.BAD_REQUEST, f"{source} is not a certificate") from None


def serial_number(issued_at_ms: int, random_bits: int) -> int:
    """Return a serial number that contains the issue time (at most 159 bits, RFC 5280 4.1.2.2)."""
    return issued_at_ms << SERIAL_RANDOM_BITS | random_bits & ((1 << SERIAL_RANDOM_BITS) - 1)


def identity_of(subject: x509.Name) -> Identity:
    """Return the identity in a certificate's subject."""
    names = _values(subject, NameOID.COMMON_NAME)
    return Identity(names[0] if names else "", _values(subject, NameOID.ORGANIZATION_NAME))


def _read(certificate: x509.Certificate) -> Certificate:
    return Certificate(
        identity_of(certificate.subject),
        certificate.serial_number >> SERIAL_RANDOM_BITS,
        certificate.not_valid_before_utc.timestamp(),
        certificate.not_valid_after_utc.timestamp(),
        certificate,
    )


def _values(name: x509.Name, oid: x509.ObjectIdentifier) -> tuple[str, ...]:
    values = (attribute.value for attribute in name.get_attributes_for_oid(oid))
    return tuple(value for value in values if isinstance(value, str))
