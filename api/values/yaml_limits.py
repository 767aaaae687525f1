"""Limit the size, the depth and the aliases of untrusted YAML while libyaml reads it.

The codec and the Compose loader build different trees from text that has passed these limits.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import yaml

from holdfast.api.errors import ApiError
from holdfast.api.values.text_input import DEPTH_MAX, JSON_MAX_BYTES, decode_text, parse_error

TEXT_MAX_BYTES = 64 * 1024 * 1024
OBJECT_TEXT_BYTES_MAX = JSON_MAX_BYTES
"""The limit on the keys and values of one document or List item, with aliases expanded."""
ALIASED_MAX = 100_000  # values that aliases may copy in one document
ALIAS_GROWTH_MAX = 4
"""Aliases may expand the input by OBJECT_TEXT_BYTES_MAX plus this many times its own length."""
COPY_BYTES = 16
"""The size charged for each value that an alias copies, in addition to its text."""
TOKEN_CHARACTERS_MAX = 16 << 20
"""The limit on one scalar with its indentation and preceding comments, which libyaml buffers."""
TOO_LARGE = f"the object is too large: its text is longer than {OBJECT_TEXT_BYTES_MAX >> 20} MiB"


def check_yaml_limits(text: bytes) -> None:
    """Check the size, depth and aliases of a text before another YAML loader reads it.

    Raises ApiError (BadRequest) with the line number. Syntax and encoding errors are left to that
    loader.
    """
    try:
        decoded = decode_text(text)
    except ApiError:
        decoded = text.decode(errors="replace")
    with contextlib.suppress(yaml.YAMLError):
        for _ in bounded_events(decoded):
            pass


class ObjectMeter:
    """Adds up the size of a document, to check it against the limit for one object.

    In a List, each entry of `items` that has metadata is an object, and is measured separately.
    Depth 1 is the top-level mapping, depth 2 may be its `items`, and depth 3 one of those items.
    """

    def __init__(self) -> None:
        self.depth = 0
        self.size_bytes = 0
        self._last_top_scalar = ""  # the last scalar of the top-level mapping
        self._in_items = False
        self._before_item = 0  # `size_bytes` at the start of the current List item
        self._is_object = False  # whether the item has metadata

    def open(self) -> None:
        """Count the start of a list or mapping."""
        self.depth += 1
        if self.depth == 1:
            self.size_bytes = 0
        elif self.depth == 2:
            self._in_items = self._last_top_scalar == "items"
        elif self.depth == 3:
            self._before_item, self._is_object = self.size_bytes, False
        self.size_bytes += 2

    def close(self) -> None:
        """Count the end of a list or mapping. The size of a finished List item is subtracted."""
        if self.depth == 3 and self._in_items and self._is_object:
            self.size_bytes = self._before_item
        self.depth -= 1

    def scalar(self, text: str) -> int:
        """Count a key or a value, and return its size."""
        size_bytes = 1 + (len(text) if text.isascii() else len(text.encode()))
        self.size_bytes += size_bytes
        if self.depth == 1:
            self._last_top_scalar = text
        elif self.depth == 3 and text == "metadata":
            self._is_object = True
        return size_bytes


class _Feed:
    """Feeds text to libyaml in chunks, so that it cannot read far into an oversized scalar."""

    def __init__(self, text: str) -> None:
        self._text = text
        self.position = 0
        self.last_event_at = 0  # the position in the text at which the last event ended

    def read(self, size: int = 1 << 14, /) -> str:
        if self.position - self.last_event_at > TOKEN_CHARACTERS_MAX:
            raise parse_error(self._text.count("\n", 0, self.last_event_at) + 1, TOO_LARGE)
        self.position += size
        return self._text[self.position - size : self.position]


def bounded_events(text: str) -> Iterator[Any]:
    """Yield libyaml's events, and raise ApiError at the first one that exceeds a limit."""
    feed, meter = _Feed(text), ObjectMeter()
    allowance_bytes = min(TEXT_MAX_BYTES, OBJECT_TEXT_BYTES_MAX + ALIAS_GROWTH_MAX * len(text))
    anchors: dict[str, tuple[int, int]] = {}  # the number of values and bytes of each anchor
    # For each open collection: its anchor, and the values and bytes counted before it started.
    opened: list[tuple[str | None, int, int]] = []
    values = total_bytes = aliased = 0
    events: Iterator[Any] = yaml.parse(feed, Loader=yaml.CSafeLoader)
    for event in events:
        start, feed.last_event_at, reason = event.start_mark, event.end_mark.index, ""
        if isinstance(event, yaml.ScalarEvent):
            size_bytes = meter.scalar(event.value)
            values, total_bytes = values + 1, total_bytes + size_bytes
            if event.anchor:
                anchors[event.anchor] = (1, size_bytes)
        elif isinstance(event, yaml.CollectionStartEvent):
            opened.append((event.anchor, values, total_bytes))
            values, total_bytes = values + 1, total_bytes + 2
            meter.open()
            reason = f"nested deeper than {DEPTH_MAX}" if meter.depth > DEPTH_MAX else ""
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, values_before, bytes_before = opened.pop()
            meter.close()
            if anchor:
                anchors[anchor] = (values - values_before, total_bytes - bytes_before)
        elif isinstance(event, yaml.AliasEvent):
            count, size_bytes = anchors.get(event.anchor or "", (0, 0))
            values, total_bytes, aliased = values + count, total_bytes + size_bytes, aliased + count
            meter.size_bytes += size_bytes
            allowance_bytes -= size_bytes + count * COPY_BYTES
            reason = _alias_limit_error(aliased, meter.size_bytes, allowance_bytes)
        else:  # between two documents
            anchors, meter, aliased = {}, ObjectMeter(), 0
        if reason or meter.size_bytes > OBJECT_TEXT_BYTES_MAX:
            raise parse_error(start.line + 1, reason or TOO_LARGE)
        yield event


def _alias_limit_error(aliased: int, object_bytes: int, allowance_bytes: int) -> str:
    """Return an error message if the aliases read so far exceed a limit, and otherwise "".

    `aliased` is the number of values that they copy, and `allowance_bytes` is the expansion that is
    still allowed.
    """
    if aliased > ALIASED_MAX:
        return f"aliases expand to more than {ALIASED_MAX} values"
    if object_bytes > OBJECT_TEXT_BYTES_MAX:
        return f"aliases expand the object to more than {OBJECT_TEXT_BYTES_MAX >> 20} MiB"
    return "aliases expand the text to many times its size" if allowance_bytes < 0 else ""
