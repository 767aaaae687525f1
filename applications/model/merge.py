"""Carry the difference between two versions of an object over to its live state.

Only what differs between `base` and `wanted` is written, so every other edit stays (I20). Unlike a
strategic merge patch, this also merges the lists that Kubernetes treats as one value but that
people add to, such as the hosts of an Ingress. Swapping `base` and `wanted` takes a change back.

Server-side apply cannot do this work. It treats an Ingress's rules and `envFrom` as single values,
so a host that someone added would be lost or would block the release.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Hashable, Sequence
from typing import Any, NamedTuple

from holdfast.api import kinds
from holdfast.api.objects import run_states
from holdfast.api.patches.schema import PatchSchema, child_path, schema_of

Tree = dict[str, Any]

_ALTERNATIVES = ({"exec", "grpc", "httpGet", "tcpSocket", "sleep"}, {"value", "valueFrom"})
"""Fields of which an object can have only one."""
_WHOLE = {"readinessProbe", "startupProbe", "livenessProbe", *_ALTERNATIVES[0]}
"""Fields that are invalid with only the defaults that the server has added to them."""


class EditConflict(NamedTuple):
    """A field that was edited to differ from the description."""

    path: str
    is_kept: bool
    """Whether the edit stays. Otherwise the description replaces it."""


class MergeResult(NamedTuple):
    """The object to write, and the edits that contradict its description."""

    tree: Tree
    conflicts: list[EditConflict]


class AllFields:
    """The value of `forced` that lets the description win everywhere."""

    def __contains__(self, _field: object) -> bool:
        return True


def merge(base: Tree, wanted: Tree, live: Tree, forced: Container[str] = ()) -> MergeResult:
    """Return `live` with the changes from `base` to `wanted`. No argument is modified.

    Fields whose names are in `forced` get the wanted value even if it is not new.
    """
    merger = _Merger(forced)
    schema = schema_of(kinds.by_kind(wanted["apiVersion"], wanted["kind"]).message)
    return MergeResult(merger.value("", "", base, wanted, live, schema), merger.conflicts)


def _with_run_state(merged: Tree, base: Tree, wanted: Tree, live: Tree) -> Tree:
    """Return merged annotations in which the run state is merged field by field.

    A stop then survives the change of another field. The sides may have different layouts, because
    a release's record can be older than an upgrade.
    """
    old, new, current = map(run_states.workload_state, (base, wanted, live))
    marks = {key: live.get(key) for key in run_states.WORKLOAD_KEYS}
    if (state := current.merged(old, new)) != current:
        marks = state.annotations(run_states.StateLayout.ONE_KEY)
    return {key: value for key, value in (merged | marks).items() if value is not None}


class _Merger:
    """Merges one object. None stands for an absent value."""

    def __init__(self, forced: Container[str]) -> None:
        self._forced = forced
        self.conflicts: list[EditConflict] = []

    def value(
        self, path: str, field: str, base: Any, wanted: Any, live: Any, schema: PatchSchema
    ) -> Any:
        if wanted == live or (base is None and wanted is None):
            return live
        is_wanted = base != wanted or (field in self._forced and wanted is not None)
        present = [side for side in (base, wanted, live) if side is not None]
        is_whole = schema.retains and isinstance(wanted, dict) and _variant(wanted, live)
        is_whole = is_whole or (field in _WHOLE and None in (wanted, live))
        if not is_whole and all(isinstance(side, dict) for side in present):
            if live is None and not is_wanted and schema.null_entry is None:
                return None
            merged = self._mapping(path, base or {}, wanted or {}, live or {}, schema)
            return merged if merged or {} in (wanted, live) else None
        if all(isinstance(side, list) for side in present):
            lists = base or [], wanted or [], live or []
            if (key := _item_key(field, schema)) and all(_are_unique(key, each) for each in lists):
                return self._items(path, field, key, *lists, schema) or None
        if live != base and (live is not None or path.startswith("data.")):
            self.conflicts.append(EditConflict(path, is_kept=not is_wanted))
        return wanted if is_wanted else live

    def _mapping(
        self, path: str, base: Tree, wanted: Tree, live: Tree, schema: PatchSchema
    ) -> Tree:
        merged = {}
        for key in {**live, **wanted}:
            sides = base.get(key), wanted.get(key), live.get(key)
            if (
                value := self.value(child_path(path, key), key, *sides, schema.of(key))
            ) is not None:
                merged[key] = value
        if path == "metadata.annotations" and run_states.RUN_STATE in {*base, *wanted, *live}:
            return _with_run_state(merged, base, wanted, live)
        if schema.message is None:
            return merged
        for fields in _ALTERNATIVES:
            if chosen := fields & wanted.keys() & merged.keys():
                for other in (fields - chosen) & merged.keys():
                    del merged[other]
        return merged

    def _items(
        self,
        path: str,
        field: str,
        key: Callable[[Any], Hashable],
        base: Sequence[Any],
        wanted: Sequence[Any],
        live: Sequence[Any],
        schema: PatchSchema,
    ) -> list[Any]:
        old, new, current = ({key(item): item for item in side} for side in (base, wanted, live))
        order = [name for name in current if name in new or name not in old]
        if field == "env":  # A variable that was set by hand outlives the described one.
            order = [name for name in current if name in order or current[name] != old[name]]
        merged, position = dict(current), 0
        for name, item in new.items():
            item_path = f"{path}[{name}]"
            if name in current:
                merged[name] = self.value(item_path, "", old.get(name), item, current[name], schema)
                position = order.index(name) + 1
            elif old.get(name) != item or field in self._forced:
                merged[name] = item
                order.insert(position, name)
                position += 1
            else:
                self.conflicts.append(EditConflict(item_path, is_kept=True))
        if [name for name in old if name in new] != [name for name in new if name in old]:
            described = iter([name for name in new if name in order])
            order = [next(described) if name in new else name for name in order]
        return [merged[name] for name in order]


def _variant(wanted: Tree, live: Any) -> bool:
    """Return whether two volumes or strategies are of different types, whose fields cannot mix."""
    if not isinstance(live, dict):
        return False
    if "name" in wanted:
        return wanted.keys() != live.keys()
    return bool(wanted.get("type", "RollingUpdate") != live.get("type", "RollingUpdate"))


def _port_key(port: Tree) -> str:
    number = port.get("hostPort") or port.get("containerPort") or port.get("port")
    return str(
        port.get("name") or f"{port.get('hostIP', '')}:{number}/{port.get('protocol', 'TCP')}"
    )


def _source_key(source: Tree) -> str:
    kind = "secret" if "secretRef" in source else "configMap"
    return f"{kind.lower()}/{source.get(f'{kind}Ref', {}).get('name')}"


_KEYS: dict[str, Callable[[Any], Hashable]] = {
    "envFrom": _source_key,
    "hosts": str,
    "paths": lambda path: path.get("path", ""),
    "ports": _port_key,
    "rules": lambda rule: rule.get("host", ""),
    "tls": lambda entry: entry.get("secretName", ""),
}


def _item_key(field: str, schema: PatchSchema) -> Callable[[Any], Hashable] | None:
    """Return what identifies the items of a list, or None if the list is one value."""
    if field in _KEYS:
        return _KEYS[field]
    return (lambda item: item.get(schema.key)) if schema.merges and schema.key else None


def _are_unique(key: Callable[[Any], Hashable], items: Sequence[Any]) -> bool:
    return len(set(map(key, items))) == len(items)


def reduced(tree: Any, masks: Sequence[Any], schema: PatchSchema) -> Any:
    """Return the parts of a tree that one of `masks` has. What apply does not merge stays whole."""
    masks = [mask for mask in masks if isinstance(mask, type(tree))]
    if isinstance(tree, dict) and not (schema.replaces or schema.retains):
        return {
            key: reduced(part, [mask.get(key) for mask in masks], schema.of(key))
            for key, part in tree.items()
            if any(key in mask for mask in masks)
        }
    if not (isinstance(tree, list) and schema.merges and schema.key):
        return tree
    if not _are_unique(lambda item: item.get(schema.key), tree):
        return tree  # Apply replaces a list with duplicate keys.
    kept = []
    for item in tree:
        name = item.get(schema.key)
        if twins := [twin for mask in masks for twin in mask if twin.get(schema.key) == name]:
            kept.append(reduced(item, twins, schema))
    return kept
