"""Put all the reasons to refuse a request into one error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    pass


def error_of(problems: Iterable[str]) -> ApiError:
    """Return one error with all that must change."""
    lines = [*dict.fromkeys(problems)]
    heading = [f"{len(lines)} things must change first:"] if len(lines) > 1 else []
    return ApiError(Reason.BAD_REQUEST, "\n  ".join([*heading, *lines]))
