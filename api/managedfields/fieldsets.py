"""Field sets, and their serialization as Kubernetes' FieldsV1.

A field set is a set of paths, with Python's set operators. A path is a tuple of elements in
FieldsV1 notation: `f:replicas` is a field, `k:{"name":"web"}` is the list item with that key,
`v:"a"` is a value in a set, and `i:0` is the list item at that index.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from collections.abc import Set as AbstractSet
from functools import reduce
from typing import Any

import orjson

from holdfast.api.managedfields.shapes import Granularity, MergeShape

Path = tuple[str, ...]
Fields = AbstractSet[Path]
FieldNode = dict[str, Any]
"""The FieldsV1 of a path and those below it. Sets share their nodes, so never modify one."""

ITSELF = "."  # in a tree of paths, marks a node whose own path is in the set
DEPTH_MAX = 128  # It exceeds the depth of any object, which could otherwise be applied only once.
LEAF: FieldNode = {}
"""The node of a path that is in the set, and has none below it."""
_ONLY_ITSELF: FieldNode = {ITSELF: LEAF}


class FieldSet(AbstractSet[Path]):
    """A field set that is kept as a tree, so that a field costs the same at any depth.

    Iteration builds each path in full. Use the operators instead where the set may be large.
    """

    __slots__ = ("tree",)

    def __init__(self, paths: Iterable[Path] = ()) -> None:
        self.tree: FieldNode = (
            paths.tree if isinstance(paths, FieldSet) else _to_fields_v1(as_tree(paths))
        )

    @classmethod
    def below(cls, root: FieldNode | None) -> FieldSet:
        """Return the set of the paths below a node."""
        fields = cls.__new__(cls)
        fields.tree = dict(root or ())
        fields.tree.pop(ITSELF, None)
        return fields

    def __contains__(self, path: Any) -> bool:
        node = self.tree
        for step in path:
            if step not in node:
                return False
            node = node[step]
        return bool(path) and is_member(node)

    def __iter__(self) -> Iterator[Path]:
        return _paths(self.tree, ())

    def __len__(self) -> int:
        return sum(map(_count, self.tree.values()))

    def __bool__(self) -> bool:
        return bool(self.tree)

    def __eq__(self, other: object) -> bool:
        return self.tree == other.tree if isinstance(other, FieldSet) else super().__eq__(other)

    def __hash__(self) -> int:
        return hash(frozenset(self))

    def __le__(self, other: AbstractSet[Any]) -> bool:
        return not self - other

    def __or__(self, other: Iterable[Any]) -> FieldSet:
        return self.below(_union(self.tree, FieldSet(other).tree))

    def __and__(self, other: Iterable[Any]) -> FieldSet:
        return self.below(_intersection(self.tree, FieldSet(other).tree))

    def __sub__(self, other: Iterable[Any]) -> FieldSet:
        return self.below(_difference(self.tree, FieldSet(other).tree))

    def __repr__(self) -> str:
        return f"FieldSet({sorted(self)})"

    def union(self, *others: Fields) -> FieldSet:
        """Return the paths that are in this set or in any of the others."""
        return reduce(FieldSet.__or__, others, self)


def is_member(node: FieldNode) -> bool:
    """Return whether a node's own path is in the set."""
    return not node or ITSELF in node


def with_itself(node: FieldNode | None) -> FieldNode:
    """Return a node, or the absence of one, with its own path added to the set."""
    return {ITSELF: LEAF, **node} if node else LEAF


def _node(entries: FieldNode) -> FieldNode | None:
    """Return the node with these entries in its one valid form, or None if it has no path."""
    return LEAF if entries == _ONLY_ITSELF else entries or None


def _paths(node: FieldNode, prefix: Path) -> Iterator[Path]:
    for step, inner in node.items():
        if inner:
            yield from _paths(inner, (*prefix, step))
        else:
            yield prefix if step == ITSELF else (*prefix, step)


def _count(node: FieldNode) -> int:
    return sum(map(_count, node.values())) or 1


def _union(left: FieldNode, right: FieldNode) -> FieldNode:
    if left == right:
        return left
    merged = dict(left or _ONLY_ITSELF)
    for step, inner in (right or _ONLY_ITSELF).items():
        merged[step] = _union(merged[step], inner) if step in merged else inner
    return merged


def _intersection(left: FieldNode, right: FieldNode) -> FieldNode | None:
    if left == right:
        return left
    right, shared = right or _ONLY_ITSELF, {}
    for step, inner in (left or _ONLY_ITSELF).items():
        if step in right and (both := _intersection(inner, right[step])) is not None:
            shared[step] = both
    return _node(shared)


def _difference(left: FieldNode, right: FieldNode) -> FieldNode | None:
    if left == right:
        return None
    right, kept = right or _ONLY_ITSELF, {}
    for step, inner in (left or _ONLY_ITSELF).items():
        if (rest := _difference(inner, right[step]) if step in right else inner) is not None:
            kept[step] = rest
    return _node(kept)


NONE = FieldSet.below(None)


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
    return FieldSet.below(_read(orjson.loads(data) if data else {}, 0))


def _read(tree: Any, depth: int) -> FieldNode | None:
    """Convert parsed JSON to a node. This empties `tree` as it goes, to free its memory."""
    if not isinstance(tree, dict) or depth > DEPTH_MAX:
        raise ValueError("fieldsV1 must consist of nested objects")
    entries = {ITSELF: LEAF} if is_member(tree) else {}
    while tree:
        step, inner = tree.popitem()
        if step[:2] in ("f:", "k:", "v:", "i:"):
            step = _canonical_element(step)
            if (node := _read(inner, depth + 1)) is not None:
                entries[step] = _union(entries[step], node) if step in entries else node
        elif step != ITSELF and ":" not in step:
            raise ValueError(f"{step!r} is not a valid path element")
    return _node(entries)


def _canonical_element(step: str) -> str:
    """Canonicalize a key or value element, because other programs escape and order differently."""
    if step[0] not in "kv":
        return step
    parsed = orjson.loads(step[2:])
    return key_element(parsed) if step[0] == "k" else value(parsed)


def serialize(fields: Fields) -> bytes:
    """Serialize a field set as FieldsV1. Equal sets give equal bytes."""
    return orjson.dumps(FieldSet(fields).tree, option=orjson.OPT_SORT_KEYS)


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
    return FieldSet.below(_with_parents(FieldSet(fields).tree, shape))


def _with_parents(node: FieldNode, shape: MergeShape) -> FieldNode:
    changed = {}
    for step, inner in node.items():
        if not inner:
            continue
        if step[0] == "f" and shape.unit is Granularity.FIELDS and shape.has(step[2:]):
            changed[step] = with_itself(_with_parents(inner, shape.of(step[2:])))
        elif (extended := _with_parents(inner, shape.element)) is not inner:
            changed[step] = extended
    return node | changed if changed else node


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
