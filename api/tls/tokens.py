"""Join tokens: printable strings that allow a machine to join the cluster.

A token contains its ID, its secret and the cluster's CA certificate, so a joining machine can
verify the control node from the first connection:

    hf1.<id>.<secret>.<certificate, base64url of DER>.<checksum>

The checksum is the first 8 hexadecimal digits of the SHA-256 of the text before it.

`holdfast node --join TOKEN@HOST[:PORT]` takes a token and a control node's address.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from dataclasses import dataclass
from typing import NoReturn

from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls import certificates
from holdfast.api.values import text_encoding

PREFIX = "hf1"
JOIN_PORT = 6445
"""The default port of a control node's token listener, which needs no client certificate."""
TOKEN_CHARACTERS_MAX = 4096

ID = re.compile(r"[a-z0-9]{6}")
SECRET = re.compile(r"[a-z0-9]{32}")
_HOST = re.compile(r"\[([0-9a-fA-F:.]+)\]|([^\s:@/\[\]]+)")


@dataclass(frozen=True, slots=True)
class JoinToken:
    """A parsed join token. `str` returns its printable form."""

    id: str
    """The public part, which token lists show."""
    secret: str
    ca_pem: bytes

    def __str__(self) -> str:
        der = certificates.from_pem(self.ca_pem).der
        packed = base64.urlsafe_b64encode(der).rstrip(b"=").decode()
        text = f"{PREFIX}.{self.id}.{self.secret}.{packed}"
        return f"{text}.{_checksum(text)}"

    def __repr__(self) -> str:
        return f"JoinToken(id={self.id!r})"


@dataclass(frozen=True, slots=True)
class JoinTarget:
    """A join token and the control node to present it to."""

    token: JoinToken
    address: str
    """The "host:port" of a token listener, or its private and its public one with a comma."""

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses to try, in order."""
        return tuple(self.address.split(","))


def parse(text: str) -> JoinToken:
    """Parse a join token. Raises ApiError (BadRequest) with the reason."""
    text = text.strip()
    if len(text) > TOKEN_CHARACTERS_MAX:
        _reject(f"it is longer than {TOKEN_CHARACTERS_MAX} characters")
    if not text.startswith(f"{PREFIX}."):
        _reject(f'it does not begin with "{PREFIX}."')
    body, _, checksum = text.rpartition(".")
    if checksum != _checksum(body):
        _reject("it is cut off or damaged: copy the whole line `holdfast token create` printed")
    parts = body.split(".")
    if len(parts) != 4 or not ID.fullmatch(parts[1]) or not SECRET.fullmatch(parts[2]):
        _reject("its parts are not an id, a secret and a certificate")
    return JoinToken(parts[1], parts[2], _decode_ca(parts[3]))


def parse_target(text: str) -> JoinTarget:
    """Parse `TOKEN@HOST[:PORT][,HOST[:PORT]]`, with IPv6 addresses in brackets. Raises ApiError."""
    token, separator, address = text.strip().rpartition("@")
    if not separator:
        raise ApiError(
            Reason.BAD_REQUEST,
            "the control node's address is missing: write TOKEN@HOST or TOKEN@HOST:PORT",
        )
    addresses = (with_port(part, JOIN_PORT) for part in address.split(",", 1))
    return JoinTarget(parse(token), ",".join(addresses))


def with_port(address: str, port: int) -> str:
    """Return `address` as "host:port", adding `port` if it has none.

    Raises ApiError (BadRequest).
    """
    match = _HOST.match(address)
    rest = address[match.end() :] if match else address
    if not match or (rest and not re.fullmatch(r":\d{1,5}", rest)):
        raise ApiError(
            Reason.BAD_REQUEST, f'"{address}" is not an address: write HOST or HOST:PORT'
        )
    number = int(rest[1:]) if rest else port
    if not 0 < number < 65536:
        raise ApiError(Reason.BAD_REQUEST, f'"{address}": the port must be 1 to 65535')
    return f"{match.group()}:{number}"


def _checksum(text: str) -> str:
    """Return the checksum that ends a token."""
    return hashlib.sha256(text.encode()).hexdigest()[:8]


def _decode_ca(packed: str) -> bytes:
    try:
        der = base64.b64decode(packed + "=" * (-len(packed) % 4), altchars=b"-_", validate=True)
        return certificates.from_der(der).pem
    except (binascii.Error, ValueError, ApiError):
        _reject("there is no certificate inside")


def _reject(reason: str) -> NoReturn:
    raise ApiError(Reason.BAD_REQUEST, f"this is not a join token: {reason}") from None


def from_file(data: bytes) -> str:
    """Return the text of a token's file. Raises ApiError."""
    try:
        return text_encoding.decode(data).strip()
    except ApiError as error:
        raise ApiError(error.reason, f"cannot read the token's file: {error.message}") from None
