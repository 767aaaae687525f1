"""Tests for reading the certificate of a TLS Secret."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.control.features.gateway.controllers.certificates import (
    UnusableSecretError,
    serving_certificate,
)

_PEM = serialization.Encoding.PEM
_KEY, _OTHER_KEY = (ec.derive_private_key(number, ec.SECP256R1()) for number in (1, 2))
_NAME = x509.Name.from_rfc4514_string("CN=shop.example")
_VALIDITY = datetime(2026, 1, 1, tzinfo=UTC), datetime(2027, 1, 1, tzinfo=UTC)
_CHAIN = (
    x509.CertificateBuilder(_NAME, _NAME, _KEY.public_key(), 1, *_VALIDITY)
    .sign(_KEY, hashes.SHA256())
    .public_bytes(_PEM)
)


def _pem(key: ec.EllipticCurvePrivateKey, password: bytes = b"") -> bytes:
    encryption = (
        serialization.BestAvailableEncryption(password)
        if password
        else serialization.NoEncryption()
    )
    return key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, encryption)


def test_only_the_pem_blocks_are_passed_on() -> None:
    data = {"tls.crt": b"before\n\n" + _CHAIN + b"\nbetween\n" + _CHAIN, "tls.key": _pem(_KEY)}
    certificate = serving_certificate(Secret(data=data))
    assert (certificate.chain_pem, certificate.key_pem) == (_CHAIN * 2, _pem(_KEY))


def _with_unknown_version(chain: bytes) -> bytes:
    der = ssl.PEM_cert_to_DER_cert(chain.decode())
    changed = der.replace(b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x07", 1)
    return ssl.DER_cert_to_PEM_cert(changed).encode()


_UNUSABLE = {
    "tls.crt that is not": (_with_unknown_version(_CHAIN), _pem(_KEY)),
    "tls.key of more than": (_CHAIN, b"comment\n" * 10_000 + _pem(_KEY)),
    "has no tls.crt": (b"", _pem(_KEY)),
    "has no tls.key": (_CHAIN, b""),
    "not a PEM certificate": (b"text", _pem(_KEY)),
    "not an unencrypted PEM key": (_CHAIN, _pem(_KEY, b"password")),
    "does not belong": (_CHAIN, _pem(_OTHER_KEY)),
    "more than 15000 bytes": (_CHAIN * 100, _pem(_KEY)),
}


@pytest.mark.parametrize("error", _UNUSABLE)
def test_an_unusable_secret_is_explained(error: str) -> None:
    chain, key = _UNUSABLE[error]
    with pytest.raises(UnusableSecretError, match=error):
        serving_certificate(Secret(data={"tls.crt": chain, "tls.key": key}))
