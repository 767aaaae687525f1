"""Plan or apply what the user has written in the YAML editor.

An edit of an existing object becomes a patch, as with `holdfast edit`. Other text creates objects.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from holdfast.api import codec, kinds
from holdfast.api.bulk.edits import apply_edit
from holdfast.api.describe import plans
from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import parse_status
from holdfast.api.kinds import Kind
from holdfast.api.messages import ApiObject
from holdfast.api.patches.edits import MergedEdit, conflict_texts, parse_edit, rebase
from holdfast.api.rpc.v1 import planning_pb2, resources_pb2
from holdfast.control.cache.served_kinds import by_kind, by_resource
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.offload import run_offloaded

YAML_CHARACTERS_MAX = 1 << 20
OBJECTS_MAX = 100

_FindKind = Callable[[str, str], Kind]


class _Edit(NamedTuple):
    """One object to create or patch."""

    kind: Kind
    message: Any
    """The object to create, or the one that the editor began with."""
    changes: dict[str, Any] | None = None
    """The patch, or None for a new object."""

    @property
    def outcome(self) -> str:
        if self.changes is None:
            return "created"
        return "changed" if self.changes else "unchanged"

    def line(self, name: str) -> str:
        """Return the result as `holdfast apply` prints it."""
        group = f".{self.kind.group}" if self.kind.group else ""
        verb = "configured" if self.outcome == "changed" else self.outcome
        return f"{self.kind.singular}{group}/{name} {verb}"


async def run_edit(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Plan an edit, or apply it, and send the result. Raises ApiError."""
    text, original = (fields.text(name, YAML_CHARACTERS_MAX) for name in ("yaml", "original"))
    namespace, find = fields.text("namespace") or "default", partial(by_kind, viewer.cache)
    edits = await run_offloaded(len(original or text), _decode, original or text, namespace, find)
    if original:
        await send(await _change(viewer, edits[0], text, find, applies=fields.flag("apply")))
        return
    for edit in edits:
        edit.message.metadata.ClearField("resourceVersion")  # The text may be a copy.
    if not fields.flag("apply"):
        await send(await _plan(viewer, edits))
        return
    if len(edits) > 1:  # Find a rejected object before the first one is written.
        await _plan(viewer, edits)
    await send({"results": await _create(viewer, edits), "plan": []})


async def _change(
    viewer: DashboardViewer, before: _Edit, text: str, find: _FindKind, *, applies: bool
) -> dict[str, Any]:
    """Plan or apply the edit of an object. A plan reports conflicts, and applying fails on them."""
    kind, original, metadata = before.kind, before.message, before.message.metadata
    edited = await run_offloaded(len(text), parse_edit, kind, original, text, find)

    async def merge_with(stored: ApiObject) -> MergedEdit:
        return await run_offloaded(len(text), rebase, kind, original, edited, stored)

    if applies:
        edit, _ = await apply_edit(viewer.client, kind, original, merge_with)
        if edit.conflicts:
            raise ApiError(Reason.CONFLICT, edit.conflict_message)
        return {"results": [before._replace(changes=edit.changes).line(metadata.name)], "plan": []}
    edit = await merge_with(
        await viewer.client.get(kind.resource, metadata.name, metadata.namespace)
    )
    if edit.conflicts:
        return await run_offloaded(len(text), _describe_conflicts, edit)
    return await _plan(viewer, [before._replace(changes=edit.changes)])


def _describe_conflicts(edit: MergedEdit) -> dict[str, Any]:
    """Return the conflicts, and the two texts from which the user can continue."""
    conflicts = [
        {"path": each.path, **dict(zip(each.versions._fields, conflict_texts(each), strict=True))}
        for each in edit.conflicts
    ]
    stored, merged = codec.dump_yaml(edit.stored), codec.dump_yaml(edit.merged)
    return {"conflicts": conflicts, "stored": stored, "merged": merged}


def _decode(text: str, namespace: str, find: _FindKind) -> list[_Edit]:
    documents = [document for document in codec.load_yaml(text) if document.tree]
    if not 0 < len(documents) <= OBJECTS_MAX:
        raise ApiError(Reason.BAD_REQUEST, f"the text must hold 1 to {OBJECTS_MAX} objects")
    edits = [_Edit(*codec.decode_object(document.tree, find)) for document in documents]
    for edit in edits:
        if edit.kind.namespaced and not edit.message.metadata.namespace:
            edit.message.metadata.namespace = namespace
    return edits


def _planned_write(edit: _Edit) -> planning_pb2.PlannedWrite:
    write, metadata = planning_pb2.PlannedWrite(), edit.message.metadata
    if edit.changes is None:
        write.create.resource, write.create.namespace = edit.kind.resource, metadata.namespace
        write.create.object = edit.message.SerializeToString()
        return write
    write.patch.resource, write.patch.namespace = edit.kind.resource, metadata.namespace
    write.patch.name, write.patch.patch = metadata.name, json.dumps(edit.changes).encode()
    is_merge = kinds.is_custom(edit.kind.resource)
    write.patch.type = resources_pb2.MERGE_PATCH if is_merge else resources_pb2.STRATEGIC_PATCH
    return write


async def _plan(viewer: DashboardViewer, edits: list[_Edit]) -> dict[str, Any]:
    """Return the results and effects of the edits. Raises ApiError if one would be rejected."""
    request = planning_pb2.PlanRequest(writes=map(_planned_write, edits))
    reply = await viewer.client.unary(
        plans.METHOD, request, planning_pb2.PlanReply.FromString, timeout_s=plans.TIMEOUT_S
    )
    if len(reply.outcomes) != len(edits):
        raise ApiError(Reason.UNAVAILABLE, f"the plan is incomplete: {reply.unfinished}")
    for outcome in reply.outcomes:
        if outcome.refusal:
            raise parse_status(outcome.refusal)
    counts = Counter(edit.outcome for edit in edits)
    lines = [*plans.plan_lines(counts, reply, partial(_singular, viewer))]
    warnings = [*reply.warnings]
    if reply.unfinished:
        warnings.append(f"the plan is incomplete: {reply.unfinished}")
    names = (edit.message.metadata.name or edit.message.metadata.generateName for edit in edits)
    return {"results": [*map(_Edit.line, edits, names)], "plan": lines, "warnings": warnings}


def _singular(viewer: DashboardViewer, resource: str) -> str:
    try:
        return by_resource(viewer.cache, resource).singular
    except ApiError:
        return resource


async def _create(viewer: DashboardViewer, edits: list[_Edit]) -> list[str]:
    lines: list[str] = []
    for edit in edits:
        resource, namespace = edit.kind.resource, edit.message.metadata.namespace
        try:
            stored = await viewer.client.create(resource, edit.message, namespace)
        except ApiError as error:
            if lines:
                raise ApiError(error.reason, f"{error.message} ({', '.join(lines)})") from None
            raise
        lines.append(edit.line(stored.metadata.name))
    return lines
