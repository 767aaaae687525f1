"""Signing and verification of service account tokens: JSON Web Tokens with ES256.

PyJWT handles the format and the signature. The caller validates the claims, including the expiry,
against its own clock. The control plane signs and verifies tokens. See RFC 7519 and RFC 7518.

ES256 is used because signing with RSA takes thirty times as long.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import Any

import orjson
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from jwt import PyJWS, PyJWTError
from jwt.utils import base64url_encode

from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls.keys import PrivateKey

TOKEN_BYTES_MAX = 16 << 10

_ALGORITHM = "ES256"
_COORDINATE_BYTES = 32  # of a point on the curve P-256
_JWS = PyJWS(algorithms=[_ALGORITHM])
"""PyJWT's signature layer. Unlike `jwt.decode`, it interprets no claims and reads no clock."""
_MALFORMED = (PyJWTError, ValueError, KeyError, TypeError)


class TokenSigner:
    """Signs tokens with one P-256 private key."""

    def __init__(self, key: PrivateKey) -> None:
        self._key = key
        self.public_key = key.public_key()
        self.key_id = key_id(self.public_key)
        # Kubernetes' tokens have no "typ" header, and the value None makes PyJWT omit it.
        self._headers = {"kid": self.key_id, "typ": None}

    def sign(self, claims: dict[str, Any]) -> str:
        """Return a signed token that carries `claims`."""
        return _JWS.encode(orjson.dumps(claims), self._key, _ALGORITHM, self._headers)


def verify(token: str, key: ec.EllipticCurvePublicKey) -> dict[str, Any]:
    """Verify a token's signature and return its claims.

    Raises ApiError (Unauthorized) if the token is too long, malformed or signed by another key.
    """
    try:
        if len(token) > TOKEN_BYTES_MAX:
            raise ValueError
        claims = orjson.loads(_JWS.decode(token, key, [_ALGORITHM]))
        if not isinstance(claims, dict):
            raise TypeError
    except _MALFORMED:
        raise ApiError(Reason.UNAUTHORIZED, "the token was not issued by this cluster") from None
    return claims


def to_jwk(key: ec.EllipticCurvePublicKey) -> dict[str, str]:
    """Return a public key as a JSON Web Key (RFC 7517)."""
    numbers = key.public_numbers()
    # RFC 7518 requires full-length coordinates, including leading zero bytes.
    x, y = (
        base64url_encode(number.to_bytes(_COORDINATE_BYTES, "big")).decode()
        for number in (numbers.x, numbers.y)
    )
    metadata = {"kid": key_id(key), "use": "sig", "alg": _ALGORITHM}
    return {"kty": "EC", "crv": "P-256", "x": x, "y": y, **metadata}


def key_id(key: ec.EllipticCurvePublicKey) -> str:
    """Return the ID that names a key in token headers, derived as Kubernetes derives it."""
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    data = key.public_bytes(serialization.Encoding.DER, form)
    return base64url_encode(hashlib.sha256(data).digest()).decode()
