"""When a certificate is renewed, given its issuer's ACME renewal information (RFC 9773).

An issuer suggests a window, which is in the past for a certificate that it has revoked. A window
can only bring a renewal forward. The result is an annotation of the Secret, so that later leaders
and the health rules know it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509

from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.control.features.gateway.certificates.secrets import StoredCertificate

SCHEDULE_ANNOTATION = "holdfast.dev/certificate-renewal"
"""A certificate's identifier and the two times of its `RenewalSchedule`, separated by spaces."""
GRACE_FRACTION = 1 / 100
"""The part of its lifetime that a certificate has for the attempts to renew it."""
GRACE_S_MIN = 1200
"""What remains of that time if the window ends earlier. It allows four attempts."""
POLL_S_MIN, POLL_S_MAX = 60, 6 * 3600
POLL_RETRY_S = 3600


class RenewalSchedule(NamedTuple):
    """When to replace a certificate, and from when it is a problem, in Unix seconds."""

    renew_at: float
    late_at: float


class RenewalAnswer(NamedTuple):
    """The outcome of asking an issuer about one certificate. Times are in Unix seconds."""

    window: tuple[float, float] | None = None
    """The suggested start and end. It is None after an error, or if the issuer suggests none."""
    retry_at: float = 0.0
    """The issuer's Retry-After, or 0."""
    error: str = ""

    def next_poll_at(self, now: float) -> float:
        """Return when to ask again."""
        wanted = self.retry_at or now + (POLL_RETRY_S if self.error else POLL_S_MAX)
        return min(max(wanted, now + POLL_S_MIN), now + POLL_S_MAX)


def certificate_id(leaf: x509.Certificate) -> str:
    """Return the name by which its issuer knows a certificate (section 4.1), or "" if none."""
    try:
        extension = leaf.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except x509.ExtensionNotFound:
        return ""
    if not (key_id := extension.value.key_identifier):
        return ""
    serial = leaf.serial_number.to_bytes(leaf.serial_number.bit_length() // 8 + 1, signed=True)
    return b".".join(map(base64.urlsafe_b64encode, (key_id, serial))).decode().replace("=", "")


def default_schedule(certificate: StoredCertificate) -> RenewalSchedule:
    """Return the schedule that follows from a certificate's lifetime alone."""
    lifetime_s = certificate.expires_at - certificate.leaf.not_valid_before_utc.timestamp()
    return RenewalSchedule(certificate.renew_at, certificate.renew_at + lifetime_s * GRACE_FRACTION)


def stored_schedule(secret: Secret, certificate: StoredCertificate) -> RenewalSchedule:
    """Return the schedule of a Secret's certificate. An annotation about another is ignored."""
    default = default_schedule(certificate)
    subject, *texts = secret.metadata.annotations.get(SCHEDULE_ANNOTATION, "").split(" ", 2)
    try:
        renew_at, late_at = (max(times.parse_time(text)[0], 0) for text in texts)
    except ValueError:
        return default
    if subject != certificate_id(certificate.leaf):
        return default
    return RenewalSchedule(min(renew_at, default.renew_at), min(late_at, default.late_at))


def annotation_for(
    secret: Secret, certificate: StoredCertificate, window: tuple[float, float], now: float
) -> str:
    """Return the annotation that makes a Secret follow a window, or "" if it does so already."""
    (start, end), (renew_at, late_at) = window, stored_schedule(secret, certificate)
    if renew_at > max(end, now):
        renew_at = max(start + (end - start) * certificate.jitter, now)
    elif late_at <= max(end, max(renew_at, now) + GRACE_S_MIN):
        return ""
    late_at = min(late_at, max(end, max(renew_at, now) + GRACE_S_MIN))
    texts = (times.time_text(int(moment)) for moment in (renew_at, late_at))
    return " ".join((certificate_id(certificate.leaf), *texts))
