"""Find the lines that match a pattern in blocks of CRI log records.

A record is `TIMESTAMP STREAM TAG TEXT`. RE2 searches a whole block for candidates, and only those
are parsed and checked against their text, so the cost in Python follows the number of matches.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime
from functools import lru_cache
from typing import Any

from holdfast.api.log_files import log_patterns

LINE_BYTES_MAX = 1 << 20
"""A longer line is returned in several parts."""

_STAMP = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)")
_RECORD = re.compile(_STAMP.pattern + rb" std(out|err) F ([^\n]*)\n")
_PATTERN_TOKEN = re.compile(
    r"\\Q.*?(?:\\E|\Z)|\\[pP]\{.*?\}|\\.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]])*\]|.", re.DOTALL
)
_TERMINAL_CODE = re.compile(rb"\x1b\[[0-9;?]*[A-Za-z]")
_ESCAPE_IN_PATTERN = re.compile(r"\x1b|\\(?:x1b|x\{0*1b\}|033)", re.IGNORECASE)
_ANCHORS_IN_BLOCK = {"^": "(?:)", r"\A": "(?:)", "$": "(?m:$)", r"\z": "(?m:$)"}


def find_time_ns(data: bytes) -> int | None:
    """Return the first timestamp in `data` in Unix nanoseconds, or None if there is none."""
    stamp = _STAMP.search(data)
    return None if stamp is None else _to_ns(*stamp.groups())


def _to_ns(seconds: bytes, fraction: bytes | None, zone: bytes) -> int:
    return _whole_seconds_ns(seconds, zone) + (int(fraction.ljust(9, b"0")) if fraction else 0)


@lru_cache(maxsize=1024)
def _whole_seconds_ns(seconds: bytes, zone: bytes) -> int:
    try:
        unix_s = int(datetime.fromisoformat((seconds + zone).decode()).timestamp())
    except ValueError:
        return 0
    return unix_s * 10**9 if 0 < unix_s < 1 << 33 else 0


def has_partial_records(block: bytes) -> bool:
    """Return whether a block may contain parts of split lines."""
    return b" P " in block and (b" stdout P " in block or b" stderr P " in block)


class LineJoiner:
    """Rejoins the lines that the runtime split. A line gets the time of its last part."""

    def __init__(self) -> None:
        # By stream, the last timestamp and the text of an unfinished line.
        self._pending: dict[bytes, tuple[bytes, bytes]] = {}

    def join(self, block: bytes) -> bytes:
        """Return the complete lines of a container's next block, as one record each."""
        if not self._pending and not has_partial_records(block):
            return block
        records = []
        for record in block.split(b"\n"):
            fields = record.split(b" ", 3)
            if len(fields) < 4 or fields[1] not in (b"stdout", b"stderr"):
                continue
            stamp, stream, tag, text = fields
            text = self._pending.pop(stream, (b"", b""))[1] + text
            if tag == b"P" and len(text) < LINE_BYTES_MAX:
                self._pending[stream] = stamp, text
            else:
                records.append(b"%s %s F %s\n" % (stamp, stream, text))
        return b"".join(records)

    def flush(self) -> bytes:
        """Return the unfinished lines as records, because no more parts will follow."""
        pending, self._pending = self._pending, {}
        return b"".join(
            b"%s %s F %s\n" % (stamp, stream, text) for stream, (stamp, text) in pending.items()
        )


class LineMatcher:
    """Selects the lines whose text contains a pattern. An empty pattern selects all lines.

    A line is matched as it is shown, without its color codes, unless the pattern looks for those.
    """

    def __init__(self, pattern: str, *, ignore_case: bool) -> None:
        """Raises ApiError if the pattern is invalid."""
        self._in_text: Any = None
        self._in_block: Any = None
        self._skips_codes = bool(pattern) and not _ESCAPE_IN_PATTERN.search(pattern)
        if pattern:
            self._in_text = log_patterns.compile_pattern(pattern, ignore_case=ignore_case)
            # In a block, the text follows the record's other fields and ends at a line break.
            tokens = _PATTERN_TOKEN.findall(pattern)
            relaxed = "".join(_ANCHORS_IN_BLOCK.get(token, token) for token in tokens)
            self._in_block = log_patterns.compile_pattern(relaxed, ignore_case=ignore_case)

    def matches(self, block: bytes) -> Iterator[tuple[int, bytes, bool]]:
        """Yield the time in nanoseconds, the text and "is stderr" of each matching F record."""
        is_colored = self._skips_codes and b"\x1b" in block
        for record in self._matching_colored(block) if is_colored else self._matching(block):
            seconds, fraction, zone, stream, text = record.groups()
            yield _to_ns(seconds, fraction, zone), text[: 2 * LINE_BYTES_MAX], stream == b"err"

    def _matching(self, block: bytes) -> Iterator[re.Match[bytes]]:
        if self._in_text is None:
            return _RECORD.finditer(block)
        return (record for record in self._candidates(block) if self._in_text.search(record[5]))

    def _matching_colored(self, block: bytes) -> Iterator[re.Match[bytes]]:
        """Search a copy without the codes, which has the same lines, and yield the originals."""
        plain, lines = _TERMINAL_CODE.sub(b"", block), block.split(b"\n")
        number = position = 0
        for match in self._matching(plain):
            number += plain.count(b"\n", position, match.start())
            position = match.start()
            if record := _RECORD.search(lines[number] + b"\n"):
                yield record

    def _candidates(self, block: bytes) -> Iterator[re.Match[bytes]]:
        position = 0
        while position < len(block) and (candidate := self._in_block.search(block, position)):
            start = candidate.start()
            if record := _RECORD.search(block, block.rfind(b"\n", 0, start) + 1):
                yield record
                position = record.end()
            else:
                return
