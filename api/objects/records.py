"""Checks the records that controllers keep as JSON in annotations.

An older release lets anyone write any text there, so a record is checked after it is decoded.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from typing import TypeVar

RecordT = TypeVar("RecordT", bound=tuple[object, ...])


def checked(record: RecordT) -> RecordT:
    """Return the record. Raises ValueError if it has NaN, infinity or text that is not UTF-8."""
    json.dumps(record, allow_nan=False, ensure_ascii=False).encode()
    return record
