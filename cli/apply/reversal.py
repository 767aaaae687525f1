"""Decides how one write of an atomic apply is taken back, or why it must stay.

A changed object gets back only the fields that the write changed, so what controllers and other
users have changed elsewhere in it is kept.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.kinds import held_data
from holdfast.api.objects import configuration, dependencies
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.cli.input import last_applied

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.cli.apply.writes import AppliedChange

Tree = dict[str, Any]
CLAIMS, STATEFUL_SETS = "persistentvolumeclaims", "statefulsets.apps"


class IrreversibleError(Exception):
    """A write must not be taken back. The message says why."""


def reverse_patch(change: AppliedChange, live: Any) -> Tree:
    """Return the JSON merge patch that takes a change back. Raises IrreversibleError."""
    if live is None or live.metadata.uid != change.after.metadata.uid:
        raise IrreversibleError("someone else has deleted it since")
    if change.key.resource == STATEFUL_SETS:
        policies = (m.spec.persistentVolumeClaimRetentionPolicy for m in (change.before, live))
        if (
            change.before.spec.replicas < change.after.spec.replicas
            and live.spec.volumeClaimTemplates
            and any(policy.whenScaled == "Delete" for policy in policies)
        ):
            raise IrreversibleError("scaling it back would delete claims, which may hold data")
    before, after, current = (_tree(change.kind, m) for m in (change.before, change.after, live))
    return reverse_fields(before, after, current)


def reverse_fields(before: Tree, after: Tree, live: Tree, path: str = "") -> Tree:
    """Return the merge patch for `live` that undoes the step from `before` to `after`.

    A list counts as one value. Raises IrreversibleError if a changed field has changed again.
    """
    patch: Tree = {}
    for name in sorted(before.keys() | after.keys()):
        old, new, current = values = before.get(name), after.get(name), live.get(name)
        if old in (new, current):
            continue
        are_objects = all(value is None or isinstance(value, dict) for value in values)
        if new == current and not (are_objects and old is not None and new is not None):
            patch[name] = old
        elif are_objects and current is not None:
            if nested := reverse_fields(old or {}, new or {}, current, f"{path}{name}."):
                patch[name] = nested
        else:
            raise IrreversibleError(f"someone else has changed {path}{name} since")
    return patch


def former_managers(change: AppliedChange, live: Any) -> list[Tree]:
    """Return the managedFields of `live` without the effects of the change."""
    before, after, current = map(_managers, (change.before, change.after, live))
    entries = {key: entry for key, entry in current.items() if entry != after.get(key)}
    return [codec.to_json(entry) for entry in (before | entries).values() if entry.fieldsV1.Raw]


def check_deletable(change: AppliedChange, live: Any) -> None:
    """Raise IrreversibleError unless an object that the apply created can be deleted safely."""
    if reason := held_data.reason(change.kind, live):
        raise IrreversibleError(reason)
    written = _managers(change.after)
    # A server-side apply also succeeds if the object has appeared since it was looked for.
    if len({manager for manager, _, _ in written if not manager.startswith("system:")}) > 1:
        raise IrreversibleError("someone else has created it at the same time")
    if _content(change.kind, change.after) == _content(change.kind, live):
        return
    writers = [
        entry.manager
        for key, entry in _managers(live).items()
        if entry.subresource != "status" and entry.time != written.get(key, type(entry)()).time
    ]
    if not writers or not all(writer.startswith("system:") for writer in writers):
        raise IrreversibleError("someone else has changed it since")


def _managers(message: Any) -> dict[tuple[str, str, str], Any]:
    return {(e.manager, e.operation, e.subresource): e for e in message.metadata.managedFields}


def _tree(kind: Kind, message: Any) -> Tree:
    """Return the fields that users write, including the last applied configuration."""
    tree = last_applied.user_fields(codec.to_json(message, kind))
    # The server can change these during a write, and their controllers do so again afterwards.
    for name in (configuration.RECORD, dependencies.STATUS):
        tree["metadata"].get("annotations", {}).pop(name, None)
    if text := message.metadata.annotations.get(LAST_APPLIED):
        tree["metadata"].setdefault("annotations", {})[LAST_APPLIED] = text
    return tree


def _content(kind: Kind, message: Any) -> Tree:
    """Return an object without what controllers routinely add: annotations, finalizers, a node."""
    tree = _tree(kind, message)
    tree["metadata"] = dict(message.metadata.labels), message.metadata.annotations.get(LAST_APPLIED)
    if kind.resource == "pods":
        tree["spec"].pop("nodeName", None)
    return tree
