"""The control node's serving certificate, and the TLS contexts of its listeners.

One gRPC listener requires a client certificate. The other accepts tokens and never asks for a
certificate, because joining machines do not have one yet. The REST listener accepts either.

All listeners present the same certificate, whose key exists only in memory and is generated at each
start. Renewal happens during a handshake when it is due, so it needs no timer and does not affect
established connections.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable

from holdfast.api.tls import keys
from holdfast.api.transport import tls_contexts
from holdfast.control.access.ca import CertificateAuthority, RenewalWindow


class ServerCertificate:
    """This control node's serving certificate, renewed after two thirds of its lifetime."""

    def __init__(
        self, ca: CertificateAuthority, names: Iterable[str], cluster_id: str = ""
    ) -> None:
        """Issue a certificate for the DNS names and IP addresses that clients connect to.

        `cluster_id` lets clients distinguish this cluster from others with the same CA.
        """
        self._cluster_id = cluster_id
        self._ca = ca
        self._names = tuple(names)
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._window = RenewalWindow()
        self._issue()

    def mutual_tls(self) -> ssl.SSLContext:
        """Return the context of the listener that requires a client certificate of this cluster."""
        return tls_contexts.server_context(
            self._ca.pem, self._current_context, client_certificate=True
        )

    def server_tls(self) -> ssl.SSLContext:
        """Return the context of the listener that takes credentials from headers instead of TLS."""
        return tls_contexts.server_context(
            self._ca.pem, self._current_context, client_certificate=False
        )

    def https(self) -> ssl.SSLContext:
        """Return the context of the HTTP/1.1 listener, which accepts a certificate or a token."""
        return tls_contexts.server_context(
            self._ca.pem,
            lambda: self._current_context(tls_contexts.HTTP_1),
            client_certificate=None,
            protocol=tls_contexts.HTTP_1,
        )

    def _current_context(self, protocol: str = tls_contexts.HTTP_2) -> ssl.SSLContext:
        if not self._window.is_open(self._ca):
            self._issue()
        return self._contexts[protocol]

    def _issue(self) -> None:
        key = keys.new()
        ca, lifetime_s = self._ca, self._ca.lifetimes.server_s
        pem = ca.issue_server(key.public_key(), self._names, lifetime_s, self._cluster_id)
        self._contexts = {
            protocol: tls_contexts.certificate_context(ca.pem, pem, keys.to_pem(key), protocol)
            for protocol in (tls_contexts.HTTP_2, tls_contexts.HTTP_1)
        }
        self._window = ca.renewal_window()
