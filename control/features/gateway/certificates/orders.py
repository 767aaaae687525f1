"""The description of a certificate to obtain, and the error if that fails.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer

HOSTS_MAX = 100
"""The most hosts of a certificate, as at Let's Encrypt."""
ERROR_CHARACTERS_MAX = 600


@dataclass(frozen=True, slots=True)
class CertificateOrder:
    """The certificate that a Secret should hold."""

    namespace: str
    secret: str
    issuer: CertificateIssuer
    hosts: Mapping[str, Sequence[str]]
    """For each host, the keys of the frontends that may answer its challenge."""

    @property
    def identity(self) -> str:
        """A text that is equal for orders that the issuer counts as duplicates."""
        return digest(self.issuer.directory, *sorted(self.hosts))


class OrderFailedError(Exception):
    """An order has failed. The message is in the issuer's own words, if it gave any."""

    def __init__(self, message: str, hosts: Sequence[str] = (), retry_at: float = 0.0) -> None:
        """`hosts` failed validation. `retry_at` is the issuer's Retry-After, in Unix seconds."""
        super().__init__(" ".join(message.split())[:ERROR_CHARACTERS_MAX].rstrip("."))
        self.hosts = hosts
        self.retry_at = retry_at


def digest(*parts: str) -> str:
    """Return a short name for a sequence of texts."""
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def format_time(seconds: float) -> str:
    """Return Unix seconds as they appear in Events."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
