"""Errors that the page shows at the fields of a form. A cause's `field` is the form's own name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason


def form_error(problems: Mapping[str, str], reason: Reason = Reason.INVALID) -> ApiError:
    """Return the error for a message about each of some fields."""
    causes = tuple(Cause(CauseReason.INVALID, *problem) for problem in problems.items())
    return ApiError(reason, "; ".join(map(str, causes)), causes=causes)


def check_fields(**problems: str) -> None:
    """Raise ApiError (Invalid) for the fields whose message is not empty."""
    if found := {name: message for name, message in problems.items() if message}:
        raise form_error(found)


@contextlib.contextmanager
def blaming(field: str, *reasons: Reason) -> Iterator[None]:
    """Show an ApiError that has one of these reasons at a field."""
    try:
        yield
    except ApiError as error:
        if error.reason not in reasons:
            raise
        raise form_error({field: error.message}, error.reason) from None
