"""Certificate assertions, which authenticate each call on a connection that many nodes share.

A thousand simulated ("hollow") nodes share a few connections, so a TLS client certificate cannot
identify them. They use a control node's token listener, the port that has server-side TLS only, and
each call carries this header:

    authorization: Holdfast-Certificate <certificate>.<expiry>.<signature>

The certificate is base64url-encoded DER, and the expiry is in Unix seconds. The signature is
ECDSA-SHA256 with the certificate's key, over a fixed string that names its purpose, the audience
(the fingerprint of the issuing CA) and the expiry. The server verifies the chain and the
signature once, and caches the header until it expires.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls import certificates, keys
from holdfast.api.tls.certificates import Certificate

METADATA_KEY = "authorization"
SCHEME = "Holdfast-Certificate "
LIFETIME_S = 3600
"""The lifetime of an assertion. Servers reject one that is valid for more than twice as long."""
HEADER_CHARACTERS_MAX = 4096

_PURPOSE = "holdfast certificate assertion v1"
_REINSTATEMENT = b"holdfast reinstatement v1\n"
_ALGORITHM = ec.ECDSA(hashes.SHA256())


@dataclass(frozen=True, slots=True)
class Assertion:
    """A parsed assertion. Do not trust it until `verify` has succeeded."""

    certificate: Certificate
    expires_at: int
    signature: bytes

    def verify(self, ca: Certificate, now: float) -> None:
        """Verify the signature, the expiry and that the cluster's CA issued the certificate.

        Raises ApiError (Unauthorized) with the check that failed.
        """
        if not self.certificate.issued_by(ca):
            raise _unauthorized_error("its certificate is from another cluster")
        if not now < self.expires_at <= now + 2 * LIFETIME_S:
            raise _unauthorized_error("it has expired, or the clocks of the two machines differ")
        key = self.certificate.x509.public_key()
        if not isinstance(key, ec.EllipticCurvePublicKey):
            raise _unauthorized_error("its key is not an elliptic curve key")
        signed = _signing_input(ca.fingerprint(), self.expires_at)
        try:
            key.verify(self.signature, signed, _ALGORITHM)
        except InvalidSignature:
            raise _unauthorized_error("its signature does not match") from None


@dataclass(slots=True)
class Asserter:
    """Creates the assertions of one identity, renewing them halfway through their lifetime.

    To send them, use `client.acting_as(lambda: asserter.header(time.time()))`.
    """

    ca_pem: bytes
    certificate_pem: bytes
    key_pem: bytes
    _header: str = field(default="", init=False, repr=False)
    _renew_at: float = field(default=0.0, init=False, repr=False)

    def header(self, now: float) -> str:
        """Return an `authorization` value that is valid for at least half of `LIFETIME_S`."""
        if now >= self._renew_at:
            first, *others = certificates.all_from_pem(self.ca_pem)
            certificate = certificates.from_pem(self.certificate_pem)
            audience = (certificate.issuer_among(others) or first).fingerprint()
            key = keys.from_pem(self.key_pem)
            self._header = create(certificate, key, audience, int(now) + LIFETIME_S)
            self._renew_at = now + LIFETIME_S / 2
        return self._header


def create(certificate: Certificate, key: keys.PrivateKey, audience: str, expires_at: int) -> str:
    """Return a new assertion as a header value. `audience` is the CA's fingerprint."""
    signature = key.sign(_signing_input(audience, expires_at), _ALGORITHM)
    return f"{SCHEME}{_pack(certificate.der)}.{expires_at}.{_pack(signature)}"


def parse(header: str) -> Assertion:
    """Parse a header value. Raises ApiError (Unauthorized) if it is malformed."""
    parts = header.removeprefix(SCHEME).split(".")
    if not header.startswith(SCHEME) or len(parts) != 3 or len(header) > HEADER_CHARACTERS_MAX:
        raise _unauthorized_error("it has the wrong format")
    try:
        certificate = certificates.from_der(_unpack(parts[0]))
        return Assertion(certificate, int(parts[1]), _unpack(parts[2]))
    except (binascii.Error, ValueError, ApiError):
        raise _unauthorized_error("it is damaged") from None


def sign_reinstatement(key: keys.PrivateKey, csr_pem: bytes) -> bytes:
    """Return the proof that the holder of an expired certificate's key made a signing request.

    It needs no time limit, because a replay only certifies the same new key again.
    """
    return key.sign(_REINSTATEMENT + csr_pem, _ALGORITHM)


def is_reinstatement_signed(certificate: Certificate, csr_pem: bytes, signature: bytes) -> bool:
    """Return whether `sign_reinstatement` made the signature with the certificate's key."""
    key = certificate.x509.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey):
        return False
    try:
        key.verify(signature, _REINSTATEMENT + csr_pem, _ALGORITHM)
    except InvalidSignature:
        return False
    return True


def _signing_input(audience: str, expires_at: int) -> bytes:
    """Return the bytes that an assertion's signature covers."""
    return f"{_PURPOSE}\n{audience}\n{expires_at}".encode()


def _pack(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _unpack(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)


def _unauthorized_error(reason: str) -> ApiError:
    return ApiError(Reason.UNAUTHORIZED, f"the certificate assertion is refused: {reason}")
