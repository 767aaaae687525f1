"""The `traceparent` header of W3C Trace Context, with which a caller names its trace and span.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

HEADER = "traceparent"
_FORMAT = re.compile(
    r"(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-.*)?"
)


class TraceParent(NamedTuple):
    """A caller's trace context. The IDs are in lowercase hexadecimal digits."""

    trace_id: str
    span_id: str
    is_sampled: bool

    @property
    def header(self) -> tuple[str, str]:
        """The name and value of the header that passes this context on."""
        return HEADER, f"00-{self.trace_id}-{self.span_id}-{self.is_sampled:02x}"


def parse(text: str) -> TraceParent | None:
    """Return the context in a header, or None if it is invalid and must be ignored."""
    match = _FORMAT.fullmatch(text.strip())
    if match is None or (match[1] == "00" and match[5]):  # Only later versions may add fields.
        return None
    return TraceParent(match[2], match[3], bool(int(match[4], 16) & 1))
