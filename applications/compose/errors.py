"""The error for invalid Compose input, which names the file and the key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from holdfast.api.errors import ApiError, Reason
from holdfast.system.text import phrases

LISTED_MAX = 50
"""The most problems that one error lists."""


def invalid(location: str, reason: str) -> ApiError:
    """Return the error for a location, such as a file, a line or a key. It may be empty."""
    return ApiError(Reason.BAD_REQUEST, f"{location}: {reason}" if location else reason)


def invalid_keys(location: str, problems: Sequence[str]) -> ApiError:
    """Return one error for several problems, each of which names its key or variable."""
    if len(problems) == 1:
        return invalid(location, problems[0])
    lines = (f"{len(problems)} things must change:", *phrases.list_first(problems, LISTED_MAX))
    return invalid(location, "\n  ".join(lines))


@contextlib.contextmanager
def located(location: str) -> Iterator[None]:
    """Put `location` before the message of an ApiError or ValueError, and raise an ApiError."""
    try:
        yield
    except ApiError as error:
        raise invalid(location, error.message) from None
    except ValueError as error:
        raise invalid(location, str(error)) from None
