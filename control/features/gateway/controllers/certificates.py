"""Reads the certificate of a TLS Secret for the routing table.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from holdfast.api.rpc.v1.gateways_pb2 import ServingCertificate
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret

PEM_BYTES_MAX = 15_000
"""The most bytes of a chain and its key. HAProxy takes them in one command of at most 16 kB."""
TEXT_BYTES_MAX = 64 << 10
"""The most bytes of tls.crt or tls.key, with comments. It bounds the memory of the cache."""
CACHED_MAX = 256
_PEM = serialization.Encoding.PEM


class UnusableSecretError(ValueError):
    """A Secret cannot be served. The message completes "The Secret ...", and quotes no data."""


def serving_certificate(secret: Secret) -> ServingCertificate:
    """Return the Secret's chain and key, encoded anew. Raises UnusableSecretError."""
    for name in ("tls.crt", "tls.key"):
        if not secret.data.get(name):
            raise UnusableSecretError(f"has no {name}")
        if len(secret.data.get(name, b"")) > TEXT_BYTES_MAX:
            raise UnusableSecretError(f"has a {name} of more than {TEXT_BYTES_MAX} bytes")
    chain_pem, key_pem = _parse(secret.data.get("tls.crt", b""), secret.data.get("tls.key", b""))
    return ServingCertificate(chain_pem=chain_pem, key_pem=key_pem)


@sized_cache(CACHED_MAX, bytes_max=8 << 20)
def _parse(chain_text: bytes, key_text: bytes) -> tuple[bytes, bytes]:
    try:
        chain = x509.load_pem_x509_certificates(chain_text)
        public_key = chain[0].public_key()
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        raise UnusableSecretError("has a tls.crt that is not a PEM certificate") from None
    try:
        # Validating an RSA key takes tens of milliseconds, and this key is never used here.
        key = serialization.load_pem_private_key(
            key_text, None, unsafe_skip_rsa_key_validation=True
        )
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise UnusableSecretError("has a tls.key that is not an unencrypted PEM key") from None
    if key.public_key() != public_key:
        raise UnusableSecretError("has a tls.key that does not belong to its tls.crt")
    chain_pem = b"".join(certificate.public_bytes(_PEM) for certificate in chain)
    key_pem = key.private_bytes(
        _PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    if len(chain_pem) + len(key_pem) > PEM_BYTES_MAX:
        raise UnusableSecretError(f"has more than {PEM_BYTES_MAX} bytes of certificates and key")
    return chain_pem, key_pem
