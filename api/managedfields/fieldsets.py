"""Field sets, and their serialization as Kubernetes' FieldsV1.

A field set is a frozenset of paths, so Python's set operations apply. A path is a tuple of elements
in FieldsV1 notation: `f:replicas` is a field, `k:{"name":"web"}` is the list item with that key,
`v:"a"` is a value in a set, and `i:0` is the list item at that index.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import orjson

from holdfast.api.managedfields.shapes import Granularity, MergeShape

Path = tuple[str, ...]
Fields = frozenset[Path]

NONE: Fields = frozenset()
ITSELF = "."  # in a tree of paths, marks a node whose own path is in the set
DEPTH_MAX = 128  # It exceeds the depth of any object, which could otherwise be applied only once.


def field_element(name: str) -> str:
    """Return the path element for an object's field or a map's entry."""
    return "f:" + name


def value(member: Any) -> str:
    """Return the path element for `member`, a value in a set."""
    return "v:" + orjson.dumps(member).decode()


def key_element(keys: dict[str, Any]) -> str:
    """Return the path element for the list item with these keys."""
    return "k:" + orjson.dumps(keys, option=orjson.OPT_SORT_KEYS).decode()


def parse(data: bytes) -> Fields:
    """Parse FieldsV1 into a field set. Raises ValueError if it is malformed."""
    tree = orjson.loads(data) if data else {}
    paths: set[Path] = set()
    _read(tree, (), paths)
    paths.discard(())
    return frozenset(paths)


def _read(tree: Any, path: Path, paths: set[Path]) -> None:
    if not isinstance(tree, dict) or len(path) > DEPTH_MAX:
        raise ValueError("fieldsV1 must consist of nested objects")
    if not tree or ITSELF in tree:
        paths.add(path)
    for step, inner in tree.items():
        if step[:2] in ("f:", "k:", "v:", "i:"):
            _read(inner, (*path, _canonical_element(step)), paths)
        elif step != ITSELF and ":" not in step:
            raise ValueError(f"{step!r} is not a valid path element")


def _canonical_element(step: str) -> str:
    """Canonicalize a key or value element, because other programs escape and order differently."""
    if step[0] not in "kv":
        return step
    parsed = orjson.loads(step[2:])
    return key_element(parsed) if step[0] == "k" else value(parsed)


def serialize(fields: Fields) -> bytes:
    """Serialize a field set as FieldsV1. Equal sets give equal bytes."""
    return orjson.dumps(_to_fields_v1(as_tree(fields)), option=orjson.OPT_SORT_KEYS)


def _to_fields_v1(tree: dict[str, Any]) -> dict[str, Any]:
    """Convert the output of `as_tree` to FieldsV1, in which a leaf is {} without `ITSELF`."""
    return {
        step: {} if len(inner) == 1 and ITSELF in inner else _to_fields_v1(inner)
        for step, inner in tree.items()
    }


def with_parents(fields: Fields, shape: MergeShape) -> Fields:
    """Return the set plus each ancestor of its paths that is a field declared in the schema.

    Map entries and list items are not added. `shape` describes the object's type (see `shapes`).
    """
    paths = set(fields)
    for path in fields:
        current_shape = shape
        for length, step in enumerate(path[:-1], 1):
            name = step[2:]
            if step[0] == "f" and current_shape.unit is Granularity.FIELDS:
                if current_shape.has(name):
                    paths.add(path[:length])
                current_shape = current_shape.of(name)
            else:
                current_shape = current_shape.element
    return frozenset(paths)


def as_tree(fields: Iterable[Path]) -> dict[str, Any]:
    """Return a field set as nested dicts. The dict at the end of each path has the key `ITSELF`."""
    tree: dict[str, Any] = {}
    for path in fields:
        node = tree
        for step in path:
            node = node.setdefault(step, {})
        node[ITSELF] = {}
    return tree


def format_path(path: Path) -> str:
    """Format a path for messages: `.spec.containers[name="web"].image`."""
    return "".join(map(_step_text, path))


def _step_text(step: str) -> str:
    if step[0] == "f":
        return "." + step[2:]
    if step[0] == "i":
        return f"[{step[2:]}]"
    parsed = orjson.loads(step[2:])
    if step[0] == "v":
        return f"[={_to_json(parsed)}]"
    return "[" + ",".join(f"{key}={_to_json(parsed[key])}" for key in sorted(parsed)) + "]"


def _to_json(value: Any) -> str:
    return orjson.dumps(value).decode()
