"""Compile the pattern of a log search, in the same way on control nodes and node agents.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Reason

PATTERN_CHARACTERS_MAX = 1024


def compile_pattern(pattern: str, *, ignore_case: bool) -> Any:
    """Return an RE2 expression for bytes that never matches a line break. Raises ApiError."""
    import re2  # takes 2 MB

    options = re2.Options()
    options.log_errors, options.max_mem = False, 2 << 20
    options.never_nl = options.never_capture = True
    options.case_sensitive = not ignore_case
    try:
        return re2.compile(pattern.encode(), options)
    except re2.error as error:
        detail = error.args[0]
        detail = detail.decode(errors="replace") if isinstance(detail, bytes) else detail
        message = f"pattern is not a valid RE2 expression: {detail}"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    finally:
        re2.purge()  # Its cache would keep 128 patterns, each with up to `max_mem`.
