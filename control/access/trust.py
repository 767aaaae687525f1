"""The trust bundle: which CA certificates a cluster trusts, and which of them signs what.

A cluster that never rotated its CA has one certificate, and no row in the store. From the first
rotation on, the leader writes the bundle to the row `KEY`, and every control node copies it to
`authority/ca.pem`. Both are PEM text after one comment line, and hold no secret.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.tls import certificates
from holdfast.api.tls.certificates import Certificate
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.store.formats import RowLookup

KEY = Key("~trustbundles", "", "cluster")
_HEADER = re.compile(rb"# generation (\d+), origin ([0-9a-f]{64}), issuer (first|last)\r?\n")


@dataclass(frozen=True)
class TrustBundle:
    """One state of the cluster's CAs."""

    certificates: tuple[Certificate, ...]
    """All that are trusted: one, or two during a rotation. The first signs serving certificates."""
    issuer: Certificate
    """The one that signs client certificates."""
    origin: str
    """The SHA-256 of the cluster's first CA, by which the etcd store knows its control nodes."""
    generation: int = 0
    """Rises with each change, so that replaying an old log cannot bring back a retired CA."""

    @cached_property
    def pem(self) -> bytes:
        """The certificates, as clients need them."""
        return b"".join(certificate.pem for certificate in self.certificates)

    def is_equivalent(self, pem: bytes) -> bool:
        """Return whether PEM data has these certificates, whose signatures may differ."""
        try:
            others = certificates.all_from_pem(pem)
        except ApiError:
            return False
        contents = [certificate.x509.tbs_certificate_bytes for certificate in self.certificates]
        return [other.x509.tbs_certificate_bytes for other in others] == contents

    def successor(self, trusted: tuple[Certificate, ...], issuer: Certificate) -> TrustBundle:
        """Return the next generation."""
        return TrustBundle(trusted, issuer, self.origin, self.generation + 1)

    def encode(self) -> bytes:
        """Return the bundle as it is stored. Generation 0 is what every release writes."""
        if not self.generation:
            return self.pem
        issuer = "first" if self.issuer == self.certificates[0] else "last"
        header = f"# generation {self.generation}, origin {self.origin}, issuer {issuer}\n"
        return header.encode() + self.pem


def initial(certificate: Certificate) -> TrustBundle:
    """Return the bundle of a CA that was never rotated."""
    return TrustBundle((certificate,), certificate, hashlib.sha256(certificate.pem).hexdigest())


def decode(data: bytes, source: str = "the trust bundle") -> TrustBundle:
    """Parse a stored bundle. Raises ApiError (BadRequest), which names `source`."""
    trusted = certificates.all_from_pem(data, source)
    if (header := _HEADER.match(data)) is None:
        return initial(trusted[0])
    issuer = trusted[0 if header[3] == b"first" else -1]
    return TrustBundle(trusted, issuer, header[2].decode(), int(header[1]))


def pem_in_view(view: RowLookup) -> bytes:
    """Return the trusted certificates as the cache has them, or b"" before the first rotation."""
    entry = view.get(*KEY)
    return _HEADER.sub(b"", entry.data) if entry else b""
