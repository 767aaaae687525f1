"""Says why a delivery failed, in words of our own, because those of libraries quote the URL."""

from __future__ import annotations

import logging
import re
import smtplib
import socket
import ssl
import sys

from holdfast.control.features.alerts.sender.protocol import SendError

UNKNOWN = "the service did not accept the message"


class AddressDeniedError(OSError):
    """A team may not reach the address. As for any OSError, a client tries the host's next one."""


_TEXTS: dict[type[BaseException], str] = {
    AddressDeniedError: (
        "the URL leads to a private address or to one of the cluster, which an administrator must"
        " first allow with `holdfast alerts configure --allow-cidr`"
    ),
    socket.gaierror: "the URL's host name cannot be resolved",
    ssl.SSLCertVerificationError: "the server's certificate is not trusted",
    ssl.SSLError: "the TLS handshake with the server failed",
    TimeoutError: "the server did not answer in time",
    ConnectionRefusedError: "the server refused the connection",
    ConnectionError: "the server closed the connection",
    smtplib.SMTPAuthenticationError: "the mail server rejected the user name or password",
    smtplib.SMTPNotSupportedError: "the mail server does not offer TLS, or no login without TLS",
    smtplib.SMTPRecipientsRefused: "the mail server rejected a recipient",
    smtplib.SMTPSenderRefused: "the mail server rejected the sender's address",
    smtplib.SMTPException: "the mail server did not accept the message",
    OSError: "the server cannot be reached",
}
"""The most specific error comes first."""


def describe(error: BaseException | None) -> str:
    """Return the text for an error, or for one of those that led to it."""
    if isinstance(error, SendError):
        return str(error)
    chain = []
    while error is not None:
        chain.append(error)
        error = error.__context__
    texts = (text for kind, text in _TEXTS.items() if any(isinstance(e, kind) for e in chain))
    return next(texts, UNKNOWN)


def http_status(code: int) -> str:
    """Return the text for an HTTP status that is no success."""
    note = ", and redirects are not followed" if 300 <= code < 400 else ""
    return f"the server answered with the status {code}{note}"


class AppriseFailures(logging.Handler):
    """Learns why Apprise failed, which only logs the errors that it catches."""

    text = UNKNOWN

    def emit(self, record: logging.LogRecord) -> None:
        """Keep the error that is being handled, or the status that a warning mentions."""
        if isinstance(error := sys.exception(), OSError):
            self.text = describe(error)
        elif status := re.search(r"error=(\d{3})", record.getMessage()):
            self.text = http_status(int(status[1]))
