"""Reads a certificate's dates without the cryptography library, which every command would load.

Use the result only for warnings.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import re
from datetime import UTC, datetime

WARNING_S = 30 * 86400
_VALIDITY = re.compile(rb"\x30[\x1e-\x22]" + rb"(?:\x17\x0d|\x18\x0f)(\d{12}|\d{14})Z" * 2)
"""A DER sequence of two times, which a certificate has only in its Validity (RFC 5280, 4.1.2.5)."""


def validity(pem: bytes) -> tuple[float, float] | None:
    """Return the first certificate's start and end in Unix seconds, or None if it is malformed."""
    try:
        dates = _VALIDITY.search(base64.b64decode(pem.split(b"-----")[2]))
        return (_seconds(dates[1]), _seconds(dates[2])) if dates else None
    except (IndexError, ValueError):
        return None


def is_near(start: float, end: float, now: float) -> bool:
    """Return whether to warn of a certificate's end. A short-lived one gets no warning."""
    return end - start > WARNING_S and end - now < min(WARNING_S, (end - start) / 3)


def _seconds(digits: bytes) -> float:
    text = digits.decode()
    if len(text) == 12:
        text = ("19" if text >= "50" else "20") + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}").replace(tzinfo=UTC).timestamp()
