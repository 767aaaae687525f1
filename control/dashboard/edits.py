"""Plan or apply what the user has written in the YAML editor.

An edit of an existing object becomes a patch, as with `holdfast edit`. Other text creates objects.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from holdfast.api import codec, kinds
from holdfast.api.describe import plans
from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import parse_status
from holdfast.api.kinds import Kind
from holdfast.api.patches.edits import edit_patch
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
    patch: bytes | None = None

    @property
    def outcome(self) -> str:
        if self.patch is None:
            return "created"
        return "unchanged" if self.patch == b"{}" else "changed"

    @property
    def patch_type(self) -> str:
        return "merge" if kinds.is_custom(self.kind.resource) else "strategic"

    def line(self, name: str) -> str:
        """Return the result as `holdfast apply` prints it."""
        group = f".{self.kind.group}" if self.kind.group else ""
        verb = "configured" if self.outcome == "changed" else self.outcome
        return f"{self.kind.singular}{group}/{name} {verb}"


async def run_edit(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Plan an edit, or apply it, and send the result. Raises ApiError."""
    text, original = (fields.text(name, YAML_CHARACTERS_MAX) for name in ("yaml", "original"))
    namespace, find = fields.text("namespace") or "default", partial(by_kind, viewer.cache)
    edits = await run_offloaded(len(text) + len(original), _parse, text, original, namespace, find)
    if not fields.flag("apply"):
        await send(await _plan(viewer, edits))
        return
    if len(edits) > 1:  # Find a rejected object before the first one is written.
        await _plan(viewer, edits)
    await send({"results": await _apply(viewer, edits), "plan": []})


def _parse(text: str, original: str, namespace: str, find: _FindKind) -> list[_Edit]:
    if original:
        before = _decode(original, namespace, find)[0]
        return [before._replace(patch=edit_patch(before.kind, before.message, text, find))]
    edits = _decode(text, namespace, find)
    for edit in edits:
        edit.message.metadata.ClearField("resourceVersion")  # The text may be a copy.
    return edits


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
    if edit.patch is None:
        write.create.resource, write.create.namespace = edit.kind.resource, metadata.namespace
        write.create.object = edit.message.SerializeToString()
        return write
    write.patch.resource, write.patch.namespace = edit.kind.resource, metadata.namespace
    write.patch.name, write.patch.patch = metadata.name, edit.patch
    is_merge = edit.patch_type == "merge"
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


async def _apply(viewer: DashboardViewer, edits: list[_Edit]) -> list[str]:
    lines: list[str] = []
    for edit in edits:
        resource, metadata = edit.kind.resource, edit.message.metadata
        try:
            if edit.patch is None:
                stored = await viewer.client.create(resource, edit.message, metadata.namespace)
            else:
                stored = await viewer.client.patch(
                    resource, metadata.name, metadata.namespace, edit.patch_type, edit.patch
                )
        except ApiError as error:
            if lines:
                raise ApiError(error.reason, f"{error.message} ({', '.join(lines)})") from None
            raise
        lines.append(edit.line(stored.metadata.name))
    return lines
