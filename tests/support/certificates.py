"""Build certificate signing requests for tests, like those that users create with openssl."""

from __future__ import annotations

from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from holdfast.api.tls import keys


def certificate_request(name: str, *groups: str, key: Any = None, alternative: str = "") -> bytes:
    """Return a certificate signing request in PEM form, for the user `name` in `groups`.

    `key` is the private key that signs it, or None for a new one. `alternative` is a DNS name to
    request as a subject alternative name.
    """
    subject = [x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, group) for group in groups]
    if name:
        subject.append(x509.NameAttribute(x509.NameOID.COMMON_NAME, name))
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(subject))
    if alternative:
        names = x509.SubjectAlternativeName([x509.DNSName(alternative)])
        builder = builder.add_extension(names, critical=False)
    return builder.sign(key or keys.new(), hashes.SHA256()).public_bytes(Encoding.PEM)
