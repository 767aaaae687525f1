"""Private keys (ECDSA P-256, stored as PKCS #8 PEM) and signing requests for them.

Joining nodes and the CA use this module. A key never leaves the machine that generated it, except
in a kubeconfig written for its owner.
"""

from __future__ import annotations

import re

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api.errors import ApiError, Reason

PrivateKey = ec.EllipticCurvePrivateKey
_PRIVATE_BLOCK = re.compile(rb"-----BEGIN [A-Z ]*KEY-----[^-]*-----END [A-Z ]*KEY-----")


def new() -> PrivateKey:
    """Generate a private key."""
    return ec.generate_private_key(ec.SECP256R1())


def to_pem(key: PrivateKey) -> bytes:
    """Return the key as unencrypted PEM. Store it with mode 0600."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def from_pem(pem: bytes, source: str = "the private key") -> PrivateKey:
    """Parse a private key. `source` names the file or kubeconfig field in the error.

    Raises ApiError (BadRequest) unless the data is a P-256 key in PEM format.
    """
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise ApiError(Reason.BAD_REQUEST, f"{source} is not a private key in PEM form") from None
    if not isinstance(key, PrivateKey) or not isinstance(key.curve, ec.SECP256R1):
        raise ApiError(Reason.BAD_REQUEST, f"{source} is not an elliptic curve P-256 key")
    return key


def all_from_pem(pem: bytes, source: str = "the private key") -> tuple[PrivateKey, ...]:
    """Parse one or more private keys. Raises ApiError like `from_pem`."""
    return tuple(from_pem(block, source) for block in _PRIVATE_BLOCK.findall(pem) or (pem,))


def public_to_pem(key: ec.EllipticCurvePublicKey) -> bytes:
    """Return a public key as PEM."""
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_bytes(serialization.Encoding.PEM, form)


def public_from_pem(pem: bytes) -> ec.EllipticCurvePublicKey:
    """Parse a public key. Raises ApiError (BadRequest) unless it is a P-256 key in PEM format."""
    try:
        key = serialization.load_pem_public_key(pem)
    except (ValueError, UnsupportedAlgorithm):
        raise ApiError(Reason.BAD_REQUEST, "the public key is not in PEM form") from None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise ApiError(Reason.BAD_REQUEST, "the public key is not an elliptic curve P-256 key")
    return key


def create_csr(key: PrivateKey) -> bytes:
    """Return a PEM certificate signing request.

    It has no subject, because the CA uses only the key.
    """
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
