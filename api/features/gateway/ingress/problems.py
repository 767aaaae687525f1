"""Why an Ingress is not served as it is written.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class IngressReason(StrEnum):
    """The reason of an Event and of a port's error in the status, from the most serious one."""

    HOST_REFUSED = "HostRefused"
    FAILED_CLOSED = "FailedClosed"
    """A protection cannot be enforced, so requests get 503."""
    INVALID_PATH = "InvalidPath"
    PATH_CONFLICT = "PathConflict"
    BACKEND_NOT_FOUND = "BackendNotFound"
    UNSUPPORTED_BACKEND = "UnsupportedBackend"
    UNUSED_CANARY = "UnusedCanary"
    INVALID_CERTIFICATE = "InvalidCertificate"
    """It affects only HTTPS."""
    INVALID_ANNOTATION = "InvalidAnnotation"
    UNSUPPORTED_ANNOTATION = "UnsupportedAnnotation"
    """It is not an error in the status."""


class IngressProblem(NamedTuple):
    """One thing that is wrong with an Ingress."""

    reason: IngressReason
    message: str
    """A sentence without a final period, which names the field or annotation and the effect."""
    host: str | None = None
    """The affected host as the Ingress writes it, "" for rules without one, or None for all."""
    rival: tuple[str, str] | None = None
    """The namespace and name of the Ingress that has the path instead, which the message quotes."""
