"""Convert any exception into the ApiError that a gRPC or REST client receives.

A store error becomes ServiceUnavailable or a more specific reason, such as NotLeader with the
leader's addresses. Any other exception is a bug: it is logged with its traceback under a random ID,
and the client receives only that ID.
"""

from __future__ import annotations

import os

import structlog

from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.control.store.engine import (
    ExpiredError,
    NotLeaderError,
    StoreError,
    UnknownOutcomeError,
)

log = structlog.get_logger()


def to_api_error(name: str, error: Exception) -> ApiError:
    """Return the ApiError for an exception in a method.

    `name` is the method's name for the log, such as "Resources/Get".
    """
    if isinstance(error, ApiError):
        return error.with_traceback(None)  # break the reference cycle with the traceback's frames
    if isinstance(error, NotLeaderError):
        return not_leader(str(error), error.endpoints)
    if isinstance(error, ExpiredError):
        return ApiError(Reason.EXPIRED, str(error))
    if isinstance(error, UnknownOutcomeError):
        return ApiError(Reason.UNKNOWN_OUTCOME, str(error))
    if isinstance(error, StoreError):
        return ApiError(Reason.UNAVAILABLE, str(error))
    log_id = os.urandom(6).hex()
    log.error("internal error", method=name, id=log_id, exc_info=error)
    return ApiError(Reason.INTERNAL, f"internal error, see the control node's log, id {log_id}")
