"""Strict JSON parsing: no duplicate keys, no NaN or infinity, and limited size and depth.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

import orjson

from holdfast.api.values.text_input import DEPTH_MAX, decode_text, parse_error
from holdfast.api.values.text_input import JSON_MAX_BYTES as JSON_MAX_BYTES


def load_json(data: str | bytes, twice: list[str] | None = None) -> Any:
    """Parse one JSON text, such as a request body or a patch, into dicts, lists and scalars.

    Duplicate keys are rejected unless you pass a list as `twice` to collect them. Then the last
    value wins, and the paths of the duplicates are appended to the list. A key that has a non-empty
    object as its value more than once is always rejected.

    Raises ApiError (BadRequest) for invalid encoding, invalid syntax (with line and column), a
    duplicate key, or excessive size or depth.
    """
    if len(data) > JSON_MAX_BYTES:
        raise parse_error(0, f"a JSON document may have at most {JSON_MAX_BYTES} bytes")
    if isinstance(data, bytes) and (tree := _load_compact(data)) is not None:
        return tree
    text = decode_text(data)
    duplicates: list[tuple[dict[str, Any], list[str]]] | None = None if twice is None else []
    try:
        tree = decoder(1, duplicates).decode(text)
    except RecursionError:
        raise parse_error(0, f"nested deeper than {DEPTH_MAX}") from None
    except json.JSONDecodeError as error:
        raise parse_error(error.lineno, f"not JSON: {error.msg} at column {error.colno}") from None
    except ValueError as error:
        raise parse_error(0, f"not JSON: {error}") from None
    if text.count("{") + text.count("[") > DEPTH_MAX and depth_of(tree) > DEPTH_MAX:
        raise parse_error(0, f"nested deeper than {DEPTH_MAX}")
    if twice is not None and duplicates:
        twice += _paths(tree, "", {id(mapping): keys for mapping, keys in duplicates})
    return tree


def _load_compact(data: bytes) -> Any:
    """Parse compact JSON, as Go clients send it, with orjson. Return None for other input.

    orjson is three times faster than the strict decoder, but it drops duplicate keys and rounds
    long numbers. To detect both, the tree is serialized again and compared with the input.
    """
    try:
        tree = orjson.loads(data)
        if orjson.dumps(tree) != data.rstrip():
            return None
    except (orjson.JSONDecodeError, orjson.JSONEncodeError):
        return None
    return tree if data.count(b"{") + data.count(b"[") <= DEPTH_MAX else None


def _paths(tree: Any, path: str, keys: Mapping[int, list[str]]) -> Iterator[str]:
    """Yield the paths of duplicate keys. `keys` maps the `id` of each dict to its duplicates."""
    if isinstance(tree, dict):
        yield from (f"{path}.{key}".lstrip(".") for key in keys.get(id(tree), ()))
        for key, value in tree.items():
            yield from _paths(value, f"{path}.{key}".lstrip("."), keys)
    elif isinstance(tree, list):
        for index, value in enumerate(tree):
            yield from _paths(value, f"{path}[{index}]", keys)


def decoder(
    line: int, doubled: list[tuple[dict[str, Any], list[str]]] | None = None
) -> json.JSONDecoder:
    """Return a decoder that rejects duplicate keys and non-finite numbers.

    `line` is the document's first line, for error messages. If `doubled` is given, dicts with
    duplicate keys are appended to it, together with those keys, instead of being rejected. A key
    that has a non-empty object as its value more than once is rejected even then.
    """

    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        mapping = dict(pairs)
        if len(mapping) != len(pairs):
            keys = [key for key, times in Counter(key for key, _ in pairs).items() if times > 1]
            # Kubernetes would merge two objects. Keeping only the last would silently lose fields.
            object_counts = Counter(
                key for key, value in pairs if value and isinstance(value, dict)
            )
            keys.sort(key=lambda key: -object_counts[key])
            if doubled is not None and object_counts[keys[0]] < 2:
                doubled.append((mapping, keys))
                return mapping
            raise parse_error(
                line, f'in the JSON that starts here the key "{keys[0]}" is given twice'
            )
        return mapping

    return json.JSONDecoder(object_pairs_hook=unique, parse_constant=_number, parse_float=_number)


def _number(text: str) -> float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text} is not a number in JSON")
    return number


def depth_of(tree: Any) -> int:
    """Return the nesting depth of a tree, without recursion."""
    depth, level = 0, [tree]
    while level := [item for item in level if isinstance(item, dict | list)]:
        depth += 1
        level = [
            child for item in level for child in (item.values() if isinstance(item, dict) else item)
        ]
    return depth
