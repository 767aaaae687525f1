"""Build client and server TLS contexts from PEM data in memory.

The contexts follow RFC 9113 §9.2: at least TLS 1.2, no renegotiation, no compression, and ALPN "h2"
unless the listener serves HTTP/1.1. A private key never appears in the file system, because OpenSSL
reads it from an anonymous memory file.
"""

from __future__ import annotations

import contextlib
import os
import ssl
from collections.abc import Callable, Iterator

HTTP_2 = "h2"
HTTP_1 = "http/1.1"


def client_context(
    ca_pem: bytes, certificate_pem: bytes | None = None, key_pem: bytes | None = None
) -> ssl.SSLContext:
    """Return a client context that trusts only this CA and presents the certificate, if given.

    Raises ValueError for invalid PEM data.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _configure(context, ca_pem)
    if certificate_pem and key_pem:
        load(context, certificate_pem, key_pem)
    return context


def server_context(
    ca_pem: bytes,
    current: Callable[[], ssl.SSLContext],
    *,
    client_certificate: bool | None,
    protocol: str = HTTP_2,
) -> ssl.SSLContext:
    """Return the context for a listener.

    `current` is called on each handshake, and returns the context with the certificate to present.
    `client_certificate` is True to require a client certificate from this CA, None to make it
    optional, and False not to ask for one. OpenSSL takes the verify mode from the listener's
    context, and the certificate and CA from the one that `current` returns.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _configure(context, ca_pem, protocol)
    # Issue no session tickets. Holdfast's and Kubernetes' clients never resume a TLS session, and
    # each ticket makes OpenSSL parse the client certificate again.
    context.num_tickets = 0
    if client_certificate is not False:
        context.verify_mode = ssl.CERT_REQUIRED if client_certificate else ssl.CERT_OPTIONAL

    def choose(handshake: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        handshake.context = current()

    context.sni_callback = choose
    return context


def certificate_context(
    ca_pem: bytes, certificate_pem: bytes, key_pem: bytes, protocol: str = HTTP_2
) -> ssl.SSLContext:
    """Return a server context that presents this certificate. Raise ValueError for invalid PEM."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _configure(context, ca_pem, protocol)
    load(context, certificate_pem, key_pem)
    return context


def load(context: ssl.SSLContext, certificate_pem: bytes, key_pem: bytes) -> None:
    """Load a certificate and its key into `context`. Raise ValueError for invalid PEM data."""
    try:
        with _private_file(certificate_pem + b"\n" + key_pem) as path:
            context.load_cert_chain(path)
    except ssl.SSLError as error:
        raise ValueError(f"not a certificate and its key: {error.reason}") from None


@contextlib.contextmanager
def _private_file(data: bytes) -> Iterator[str]:
    """Yield the path of a file that only this user can read. On Linux it is never on a disk."""
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("tls"), "wb", 0) as memory:
            memory.write(data)
            yield f"/proc/self/fd/{memory.fileno()}"
        return
    import tempfile

    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(data)
        yield file.name


def _configure(context: ssl.SSLContext, ca_pem: bytes, protocol: str = HTTP_2) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    context.set_alpn_protocols([protocol])
    try:
        context.load_verify_locations(cadata=ca_pem.decode("ascii", errors="replace"))
    except ssl.SSLError as error:
        raise ValueError(f"not a CA certificate: {error.reason}") from None
