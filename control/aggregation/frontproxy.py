"""Front proxy (request header) authentication to extension API servers.

Request headers name the caller, and an extension API server trusts them from any client that has
the front proxy certificate. That certificate has its own CA, so it grants no access to Holdfast's
API. Conversely, no certificate from the cluster CA can be used to impersonate users to such a
server, even if it has the front proxy's name.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from urllib.parse import quote

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.tls import certificates, keys
from holdfast.control.access.ca import CertificateAuthority, RenewalWindow

NAME = "front-proxy-client"
_CA_NAME = "holdfast-front-proxy"
_USER, _UID, _GROUP, _EXTRA = "X-Remote-User", "X-Remote-Uid", "X-Remote-Group", "X-Remote-Extra-"
_CA_KEY = "requestheader-client-ca-file"


def headers(identity: Identity) -> list[tuple[str, str]]:
    """Return the headers that identify a caller."""
    pairs = [(_USER, identity.name), *((_GROUP, group) for group in identity.groups)]
    if identity.uid:
        pairs.append((_UID, identity.uid))
    for key, values in identity.extra:
        pairs += [(_EXTRA + quote(key, safe=""), value) for value in values]
    return pairs


def is_reserved(header: str) -> bool:
    """Return whether a server might read a header as an identity header. Some treat "_" as "-"."""
    return header.lower().replace("_", "-").startswith("x-remote-")


class FrontProxy:
    """This control node's front proxy certificate. Its key is kept only in memory."""

    def __init__(self, cluster: CertificateAuthority) -> None:
        """Derive the front proxy's CA from `cluster`, the cluster's own CA."""
        self._cluster_ca = cluster
        self._derived = cluster.derive(_CA_NAME)
        self._certificate_and_key = (b"", b"")
        self._window = RenewalWindow()

    @property
    def _ca(self) -> CertificateAuthority:
        if self._derived.generation != self._cluster_ca.generation:
            self._derived = self._cluster_ca.derive(_CA_NAME)
        return self._derived

    def client_certificate(self) -> tuple[bytes, bytes]:
        """Return the certificate and key as PEM, renewing them if they are due."""
        ca = self._ca
        if not self._window.is_open(ca):
            key, lifetime_s = keys.new(), ca.lifetimes.server_s
            pem = ca.issue_client(Identity(NAME), key.public_key(), lifetime_s)
            self._certificate_and_key = (pem, keys.to_pem(key))
            self._window = ca.renewal_window()
        return self._certificate_and_key

    def authentication_config(self, before: Mapping[str, str]) -> dict[str, str]:
        """Return the data of the extension-apiserver-authentication ConfigMap.

        `before` is the data that is already published. The keys are those that k8s.io/apiserver
        reads.
        """
        return {
            "client-ca-file": self._cluster_ca.pem.decode(),
            _CA_KEY: self._ca_pem(before.get(_CA_KEY, "")).decode(),
            "requestheader-allowed-names": f'["{NAME}"]',
            "requestheader-username-headers": f'["{_USER}"]',
            "requestheader-uid-headers": f'["{_UID}"]',
            "requestheader-group-headers": f'["{_GROUP}"]',
            "requestheader-extra-headers-prefix": f'["{_EXTRA}"]',
        }

    def _ca_pem(self, before: str) -> bytes:
        """Return the CA certificate, keeping the published one if it is equivalent.

        Each control node derives the same CA certificate, but with a different signature. A change
        of leader should not update the ConfigMap for that alone.
        """
        trust = self._ca.trust
        with contextlib.suppress(ApiError):
            stored = certificates.all_from_pem(before.encode())[: len(trust.certificates)]
            if trust.is_equivalent(pem := b"".join(certificate.pem for certificate in stored)):
                return pem
        return trust.pem
