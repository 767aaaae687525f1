"""The limit on indentation, which could make a deeply nested document 100 times as long.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import orjson

INDENTATION_BYTES_MAX = 16 << 20
"""The most that indentation may add to a document."""


def indent_json(data: bytes) -> bytes:
    """Indent a compact JSON document unless that would exceed the limit, and add a newline."""
    tree = orjson.loads(data)
    level, depth, added_bytes = [tree], 0, 0
    while collections := [each for each in level if isinstance(each, dict | list)]:
        depth += 1
        level = [
            inner
            for each in collections
            for inner in (each.values() if isinstance(each, dict) else each)
        ]
        added_bytes += 2 * depth * (len(level) + len(collections))  # with the closing brackets
        if added_bytes > INDENTATION_BYTES_MAX:
            return data + b"\n"
    return orjson.dumps(tree, option=orjson.OPT_INDENT_2 | orjson.OPT_APPEND_NEWLINE)
