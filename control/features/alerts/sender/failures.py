"""Says why a delivery failed, in words of our own, because those of libraries quote the URL."""

from __future__ import annotations

import logging
import re
import smtplib
import socket
import ssl
import sys

from urllib3.exceptions import ProxyError

from holdfast.control.features.alerts.sender.protocol import NO_ANSWER, NO_ROUTE, SendError

UNKNOWN = "the service did not accept the message"
NO_REQUEST = "Apprise made no request to the service, so check the URL's targets and parameters"
TUNNEL_FAILED = "Tunnel connection failed: "
"""What precedes a proxy's status in the error of `http.client`, which has no field for it."""
_NO_PROXY = "the HTTP proxy cannot be reached"


class AddressDeniedError(OSError):
    """A team may not reach the address. As for any OSError, a client tries the host's next one."""


class ProxyUnreachableError(OSError):
    """The connection to the HTTP proxy has failed."""


class ProxySchemeError(OSError):
    """A team's tunnel cannot use this kind of proxy."""


_TEXTS: dict[type[BaseException], str] = {
    AddressDeniedError: (
        "the URL leads to a private address or to one of the cluster, which an administrator must"
        " first allow with `holdfast alerts configure --allow-cidr`"
    ),
    ProxySchemeError: "a namespace's receiver can use only a proxy whose URL begins with http://",
    ProxyUnreachableError: _NO_PROXY,
    ProxyError: _NO_PROXY,
    socket.gaierror: "the URL's host name cannot be resolved",
    ssl.SSLCertVerificationError: "the server's certificate is not trusted",
    ssl.SSLError: "the TLS handshake with the server failed",
    TimeoutError: NO_ANSWER,
    ConnectionRefusedError: "the server refused the connection",
    ConnectionError: "the server closed the connection",
    smtplib.SMTPAuthenticationError: "the mail server rejected the user name or password",
    smtplib.SMTPNotSupportedError: "the mail server does not offer TLS, or no login without TLS",
    smtplib.SMTPRecipientsRefused: "the mail server rejected a recipient",
    smtplib.SMTPSenderRefused: "the mail server rejected the sender's address",
    smtplib.SMTPException: "the mail server did not accept the message",
    OSError: NO_ROUTE,
}
"""The most specific error comes first."""


def describe(error: BaseException | None) -> str:
    """Return the text for an error, or for one of those that led to it."""
    if isinstance(error, SendError):
        return str(error)
    chain = []
    while error is not None:
        if status := re.match(rf"{TUNNEL_FAILED}(\d{{3}})", str(error)):
            return http_status(int(status[1]), "HTTP proxy")
        chain += [error, error.__cause__]
        error = error.__context__
    texts = (text for kind, text in _TEXTS.items() if any(isinstance(e, kind) for e in chain))
    return next(texts, UNKNOWN)


def http_status(code: int, peer: str = "server") -> str:
    """Return the text for an HTTP status that is no success."""
    if code == 407:
        return "the HTTP proxy rejected the user name or password"
    note = ", and redirects are not followed" if 300 <= code < 400 else ""
    return f"the {peer} answered with the status {code}{note}"


class AppriseFailures(logging.Handler):
    """Learns why Apprise failed, which only logs the errors that it catches."""

    text = UNKNOWN

    def emit(self, record: logging.LogRecord) -> None:
        """Keep the error that is being handled, or the status that a warning mentions."""
        if isinstance(error := sys.exception(), OSError):
            self.text = describe(error)
        elif status := re.search(r"error=(\d{3})", record.getMessage()):
            self.text = http_status(int(status[1]))
