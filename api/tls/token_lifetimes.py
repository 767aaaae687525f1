"""Read the lifetime of a service account token, without verifying the token.

The node agent uses this to know when to refresh its pods' tokens. It needs no JWT library for that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
from typing import Any

import orjson

_MALFORMED = (ValueError, KeyError, TypeError)


def unverified_validity(token: str) -> tuple[int, int]:
    """Return a token's issue and expiry times in Unix seconds, without verifying the token.

    Returns (0, 0) for a malformed token.
    """
    try:
        claims = _unverified_claims(token)
        return int(claims["iat"]), int(claims["exp"])
    except _MALFORMED:
        return 0, 0


def nominal_expiry(token: str) -> int:
    """Return the expiry that was requested for a token, in Unix seconds, or 0 if it is malformed.

    As in Kubernetes, a pod's default token stays valid for much longer than requested, and its
    `warnafter` claim holds the requested expiry. The node agent refreshes the token before then.
    """
    try:
        return int(_unverified_claims(token)["kubernetes.io"]["warnafter"])
    except _MALFORMED:
        return unverified_validity(token)[1]


def unverified_key_id(token: str) -> str:
    """Return the ID of the key that a token names as its signer, or "" if it is malformed."""
    try:
        return str(_decode(token.partition(".")[0])["kid"])
    except _MALFORMED:
        return ""


def _unverified_claims(token: str) -> Any:
    _header, claims, _signature = token.split(".")
    return _decode(claims)


def _decode(part: str) -> Any:
    return orjson.loads(base64.urlsafe_b64decode(part + "=" * (-len(part) % 4)))
