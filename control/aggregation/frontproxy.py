"""How the server of an aggregated API knows who calls: headers say it, and it believes them from
whoever shows the front proxy's certificate.

That certificate has an authority of its own. So it opens none of our doors, and no certificate of
the cluster's authority, whatever its name, lets its holder speak for others.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from urllib.parse import quote

from cryptography.hazmat.primitives.serialization import Encoding

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.tls import certificates, keys
from holdfast.control.access.ca import Authority

NAME = "front-proxy-client"
_USER, _UID, _GROUP, _EXTRA = "X-Remote-User", "X-Remote-Uid", "X-Remote-Group", "X-Remote-Extra-"
_AUTHORITY = "requestheader-client-ca-file"


def headers(identity: Identity) -> list[tuple[str, str]]:
    """Those that say who calls."""
    found = [(_USER, identity.name), *((_GROUP, group) for group in identity.groups)]
    if identity.uid:
        found.append((_UID, identity.uid))
    for key, values in identity.extra:
        found += [(_EXTRA + quote(key, safe=""), value) for value in values]
    return found


def is_reserved(header: str) -> bool:
    """Whether a server might take it for one of those: to some an underscore is a hyphen."""
    return header.lower().replace("_", "-").startswith("x-remote-")


class FrontProxy:
    """This control node's certificate as such. Its key is in memory only."""

    def __init__(self, cluster: Authority) -> None:
        self._cluster = cluster
        self._authority = cluster.derived("holdfast-front-proxy")
        self._shown = (b"", b"")
        self._renew_at = 0.0

    def shown(self) -> tuple[bytes, bytes]:
        """Certificate and key in PEM form, new ones when they are due."""
        authority = self._authority
        if (now := authority.clock()) >= self._renew_at:
            key, lifetime_s = keys.new(), authority.lifetimes.server_s
            pem = authority.issue_client(Identity(NAME), key.public_key(), lifetime_s)
            self._shown = (pem, keys.to_pem(key))
            self._renew_at = now + lifetime_s * certificates.RENEW_SHARE
        return self._shown

    def published(self, before: Mapping[str, str]) -> dict[str, str]:
        """What servers must know, under the keys that k8s.io/apiserver reads."""
        return {
            "client-ca-file": self._cluster.pem.decode(),
            _AUTHORITY: self._authority_pem(before.get(_AUTHORITY, "")).decode(),
            "requestheader-allowed-names": f'["{NAME}"]',
            "requestheader-username-headers": f'["{_USER}"]',
            "requestheader-uid-headers": f'["{_UID}"]',
            "requestheader-group-headers": f'["{_GROUP}"]',
            "requestheader-extra-headers-prefix": f'["{_EXTRA}"]',
        }

    def _authority_pem(self, before: str) -> bytes:
        """Each process signs the same content with other bytes: a new leader leaves it as it is."""
        own = self._authority.certificate
        with contextlib.suppress(ApiError):
            there = certificates.from_pem(before.encode()).x509
            if there.tbs_certificate_bytes == own.x509.tbs_certificate_bytes:
                return there.public_bytes(Encoding.PEM)
        return own.pem
