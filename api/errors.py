"""`ApiError`, the exception for every failed API request, and its reasons and causes.

This module is part of the public API. The reasons and their HTTP codes are those of Kubernetes'
`Status` (meta/v1), so gRPC clients, the REST gateway and the CLI all report the same error. Branch
on `reason`; `message` is for people.

    try:
        pod = await client.get("pods", "web-1", "default")
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.meta.v1 import meta_pb2

__all__ = [
    "ApiError",
    "Cause",
    "CauseReason",
    "Reason",
    "already_exists",
    "conflict",
    "from_status",
    "invalid",
    "leader_addresses",
    "not_found",
    "not_leader",
    "to_status",
]

FIELD_ERRORS_MAX = 200
"""The most invalid or unknown fields of an object that are named."""


class Reason(StrEnum):
    """Why a request failed: `Status.reason`. Each comment gives the HTTP status code."""

    BAD_REQUEST = "BadRequest"  # 400
    UNAUTHORIZED = "Unauthorized"  # 401
    FORBIDDEN = "Forbidden"  # 403
    NOT_FOUND = "NotFound"  # 404
    METHOD_NOT_ALLOWED = "MethodNotAllowed"  # 405
    NOT_ACCEPTABLE = "NotAcceptable"  # 406
    ALREADY_EXISTS = "AlreadyExists"  # 409
    CONFLICT = "Conflict"  # 409
    EXPIRED = "Expired"  # 410: the revision has been compacted
    TOO_LARGE = "RequestEntityTooLarge"  # 413
    UNSUPPORTED_MEDIA_TYPE = "UnsupportedMediaType"  # 415
    INVALID = "Invalid"  # 422
    NOT_READY = "NotReady"  # 424: the write was made, but its `wait` did not succeed
    TOO_MANY_REQUESTS = "TooManyRequests"  # 429
    INTERNAL = "InternalError"  # 500
    NOT_BUILT = "NotImplemented"  # 501: the kind or field is in the schema but unsupported
    UNAVAILABLE = "ServiceUnavailable"  # 503
    NOT_LEADER = "NotLeader"  # 503: send the write to the leader
    UNKNOWN_OUTCOME = "UnknownOutcome"  # 503: the write may or may not have been applied
    TIMEOUT = "Timeout"  # 504


CODES: dict[Reason, int] = {
    Reason.BAD_REQUEST: 400,
    Reason.UNAUTHORIZED: 401,
    Reason.FORBIDDEN: 403,
    Reason.NOT_FOUND: 404,
    Reason.METHOD_NOT_ALLOWED: 405,
    Reason.NOT_ACCEPTABLE: 406,
    Reason.ALREADY_EXISTS: 409,
    Reason.CONFLICT: 409,
    Reason.EXPIRED: 410,
    Reason.TOO_LARGE: 413,
    Reason.UNSUPPORTED_MEDIA_TYPE: 415,
    Reason.INVALID: 422,
    Reason.NOT_READY: 424,
    Reason.TOO_MANY_REQUESTS: 429,
    Reason.INTERNAL: 500,
    Reason.NOT_BUILT: 501,
    Reason.UNAVAILABLE: 503,
    Reason.NOT_LEADER: 503,
    Reason.UNKNOWN_OUTCOME: 503,
    Reason.TIMEOUT: 504,
}
"""The HTTP status code of each reason."""


class CauseReason(StrEnum):
    """The type of a single cause, usually a field error: `StatusCause.reason`."""

    REQUIRED = "FieldValueRequired"
    INVALID = "FieldValueInvalid"
    NOT_SUPPORTED = "FieldValueNotSupported"
    DUPLICATE = "FieldValueDuplicate"
    NOT_FOUND = "FieldValueNotFound"
    FORBIDDEN = "FieldValueForbidden"
    TOO_LONG = "FieldValueTooLong"
    TOO_MANY = "FieldValueTooMany"
    TYPE_INVALID = "FieldValueTypeInvalid"
    NOT_BUILT = "FieldNotBuilt"
    """The field is valid in Kubernetes, but Holdfast does not support it."""
    FIELD_MANAGER = "FieldManagerConflict"  # another field manager owns the field
    BUDGET = "DisruptionBudget"  # not a field error: the message names the denying budget
    # not a field error: the server has not reached that revision
    TOO_NEW = "ResourceVersionTooLarge"
    NAMESPACE_ENDS = "NamespaceTerminating"
    """The namespace is being deleted, so it accepts no new objects."""
    ELSEWHERE = "ServedElsewhere"  # not a field error: the message is an address to use instead
    WAIT_FAILED = "WaitFailed"  # not a field error: the object will not become ready
    WAIT_TIMEOUT = "WaitTimeout"  # not a field error: the object is still in progress
    WAIT_INTERRUPTED = "WaitInterrupted"  # not a field error: the object's state is unknown


@dataclass(frozen=True, slots=True)
class Cause:
    """One detail of an error, usually an invalid field."""

    reason: CauseReason
    field: str
    """The field's JSON path, such as `spec.containers[0].image`, or "" if no field is at fault."""
    message: str

    def __str__(self) -> str:
        return f"{self.field}: {self.message}" if self.field else self.message


@dataclass(eq=False)
class ApiError(Exception):
    """A request that failed or was rejected."""

    reason: Reason
    message: str
    """One sentence for the user who made the request."""
    kind: str = ""
    """The kind or resource of the object concerned, or "" if the request itself is wrong."""
    name: str = ""
    """The name of the object concerned, or ""."""
    causes: tuple[Cause, ...] = field(default=())
    """The individual field errors, if any."""
    retry_after_s: int = 0
    """How long to wait before retrying, or 0 if the server gave no hint."""
    continue_token: str = ""
    """For an expired paginated list, a token that reads the rest at the current revision."""

    def __str__(self) -> str:
        return self.message

    @property
    def code(self) -> int:
        """The HTTP status code that corresponds to `reason`."""
        return CODES[self.reason]

    @property
    def is_history_lost(self) -> bool:
        """Whether a watch has expired because the cluster went back to before its revision."""
        is_too_new = any(cause.reason is CauseReason.TOO_NEW for cause in self.causes)
        return self.reason is Reason.EXPIRED and is_too_new


class tolerating:  # noqa: N801 (like contextlib.suppress)
    """A context manager that suppresses an ApiError that has one of these reasons."""

    def __init__(self, *reasons: Reason) -> None:
        self._reasons = reasons

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, ApiError) and error.reason in self._reasons


def invalid(kind: str, name: str, causes: Iterable[Cause]) -> ApiError:
    """Return an Invalid error for an object. `causes` must contain at least one field error."""
    all_causes = tuple(causes)
    named = all_causes[:FIELD_ERRORS_MAX]
    text = ", ".join(map(str, named))
    if omitted := len(all_causes) - len(named):
        text += f", and {omitted} more"
    text = text if len(named) == 1 else f"[{text}]"
    return ApiError(Reason.INVALID, f'{kind} "{name}" is invalid: {text}', kind, name, named)


def not_found(resource: str, name: str) -> ApiError:
    """Return a NotFound error. `resource` is a name such as "pods" or "deployments.apps"."""
    return ApiError(Reason.NOT_FOUND, f'{resource} "{name}" not found', resource, name)


def already_exists(resource: str, name: str) -> ApiError:
    """Return an AlreadyExists error for an object whose name is taken."""
    return ApiError(Reason.ALREADY_EXISTS, f'{resource} "{name}" already exists', resource, name)


def conflict(resource: str, name: str, why: str) -> ApiError:
    """Return a Conflict error for a failed precondition. `why` completes the message."""
    message = f'operation cannot be fulfilled on {resource} "{name}": {why}'
    return ApiError(Reason.CONFLICT, message, resource, name)


def not_leader(message: str, addresses: Iterable[str] = ()) -> ApiError:
    """Return a NotLeader error that redirects the client.

    `addresses` are the leader's mutual-TLS listeners. They are empty while there is no leader.
    """
    causes = tuple(Cause(CauseReason.ELSEWHERE, "", address) for address in addresses)
    return ApiError(Reason.NOT_LEADER, message, causes=causes)


def leader_addresses(error: ApiError) -> tuple[str, ...]:
    """Return the leader's addresses from a NotLeader error, or () for any other error."""
    return tuple(c.message for c in error.causes if c.reason is CauseReason.ELSEWHERE)


def to_status(error: ApiError) -> meta_pb2.Status:
    """Convert an error to Kubernetes' `Status` message."""
    # Imported here, so that a program that only raises errors does not load protobuf.
    from holdfast.api.meta.v1 import meta_pb2

    status = meta_pb2.Status(
        status="Failure", message=error.message, reason=error.reason, code=error.code
    )
    if error.kind or error.name or error.causes or error.retry_after_s:
        details = status.details
        details.kind, details.name = error.kind, error.name
        details.retryAfterSeconds = error.retry_after_s
        for cause in error.causes:
            details.causes.add(reason=cause.reason, message=cause.message, field=cause.field)
    if error.continue_token:
        setattr(status.metadata, "continue", error.continue_token)
    return status


_REASONS = {str(reason): reason for reason in Reason}


def from_status(status: meta_pb2.Status) -> ApiError:
    """Convert a `Status` message to an error. An unknown reason becomes InternalError."""
    details = status.details
    causes = tuple(
        Cause(_cause_reason(cause.reason), cause.field, cause.message) for cause in details.causes
    )
    return ApiError(
        _REASONS.get(status.reason, Reason.INTERNAL),
        status.message,
        details.kind,
        details.name,
        causes,
        details.retryAfterSeconds,
        getattr(status.metadata, "continue"),
    )


def _cause_reason(text: str) -> CauseReason:
    is_known = text in CauseReason.__members__.values()
    return CauseReason(text) if is_known else CauseReason.INVALID
