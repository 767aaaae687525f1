"""Run the code of `rollout`, `drain` and the features' actions for the page, as the user."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime
from typing import Any

from holdfast.api import drain
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kinds import Kind
from holdfast.api.rollout import history
from holdfast.api.rollout.status import CHANGE_CAUSE, find_revision
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.dashboard import users
from holdfast.control.dashboard.extensions import extensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send


async def run_action(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Run the action that `verb` names, and send its progress. Raises ApiError."""
    actions = {**_ACTIONS, **users.ACTIONS, **extensions().actions}
    action = actions.get(fields.text("verb"))
    if action is None:
        raise ApiError(Reason.BAD_REQUEST, f"verb must be one of {', '.join(actions)}")
    await action(viewer, fields, send)


def _workload(viewer: DashboardViewer, fields: JsonFields) -> tuple[Kind, str, str]:
    """Return the kind, namespace and name of a workload that has rollouts."""
    kind = by_resource(viewer.cache, fields.required_text("resource"))
    if kind.resource not in history.REVISION_RESOURCES:
        message = f"resource must be one of {', '.join(history.REVISION_RESOURCES)}"
        raise ApiError(Reason.BAD_REQUEST, message)
    return kind, fields.required_text("namespace"), fields.required_text("name")


async def _restart(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    kind, namespace, name = _workload(viewer, fields)
    workload = await viewer.client.get(kind.resource, name, namespace)
    patch = history.restart_patch(workload, datetime.fromtimestamp(viewer.clock(), UTC))
    body = json.dumps(patch).encode()
    await viewer.client.patch(kind.resource, name, namespace, "strategic", body)
    await send({"line": f"{kind.singular}/{name} restarted"})


async def _undo(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    kind, namespace, name = _workload(viewer, fields)
    wanted = fields.integer("revision", 0, 1 << 53, 0)
    revision, changed = await history.roll_back(
        viewer.client, kind, namespace, name, wanted, dry_run=False
    )
    outcome = "rolled back to" if changed else "already has the template of"
    await send({"line": f"{kind.singular}/{name} {outcome} revision {revision}"})


async def _revisions(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    workload, revisions = await history.fetch_revisions(viewer.client, *_workload(viewer, fields))
    previous = None
    with tolerating(Reason.NOT_FOUND):
        previous = find_revision(workload, revisions, 0)
    rows = [
        {
            "revision": number,
            "cause": revision.metadata.annotations.get(CHANGE_CAUSE, ""),
            "outcome": history.outcome_of(revision),
            "images": _images(history.pod_template(revision)),
            "created": revision.metadata.creationTimestamp.seconds,
            "current": number == revisions[-1][0],
            "isPrevious": revision is previous,
        }
        for number, revision in revisions
    ]
    await send({"revisions": rows})


def _images(template: dict[str, Any]) -> list[str]:
    return [item.get("image", "") for item in template.get("spec", {}).get("containers", ())]


async def _drain(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Drain a node. If a pod blocks the drain, the node is not cordoned."""
    client, name = viewer.client, fields.required_text("name")
    options = drain.DrainOptions(
        force=fields.flag("force"),
        delete_emptydir_data=fields.flag("deleteEmptyDirData"),
        ignore_daemonsets=True,
    )
    node = await client.get("nodes", name)
    pods = await drain.pods_to_evict(client, name, options)
    warnings = await drain.gate_warnings(client, [name], options, is_dry_run=fields.flag("dryRun"))
    plan, stranded = await drain.plan(client, [name], pods, options, {})
    effects = *plan.lines(moves_ports=False), *plan.port_warnings(moves_ports=False)
    for warning in (*warnings, *stranded, *effects):
        await send({"line": f"Warning: {warning}", "warning": warning})
    if fields.flag("dryRun"):
        for pod in pods:
            path = f"{pod.metadata.namespace}/{pod.metadata.name}"
            await send({"line": f"would evict pod {path}", "pod": path})
        for preview in extensions().drain_previews:
            await preview(client, name, pods, send)
        return
    if await drain.set_unschedulable(client, node, True):
        await send({"line": f"node/{name} cordoned"})
    progress = _DrainProgress()

    async def evict() -> None:
        async with drain.gated(client, name, options, progress.eviction_blocked):
            pods = await drain.pods_to_evict(client, name, options)
            await drain.evict_pods(client, pods, options, progress)

    eviction = asyncio.create_task(evict())
    eviction.add_done_callback(lambda _: progress.lines.put_nowait(""))
    try:
        while line := await progress.lines.get():
            await send({"line": line})
        await eviction
    finally:
        eviction.cancel()
    await send({"line": f"node/{name} drained"})


class _DrainProgress:
    """A `DrainObserver` that queues lines for the page: at most three for each pod."""

    def __init__(self) -> None:
        self.lines: asyncio.Queue[str] = asyncio.Queue()

    def eviction_blocked(self, message: str) -> None:
        self.lines.put_nowait(f"waiting: {message}")

    def pod_evicted(self, namespace: str, name: str) -> None:
        self.lines.put_nowait(f"evicting pod {namespace}/{name}")

    def pod_deleted(self, remaining: int) -> None:
        if remaining:
            self.lines.put_nowait(f"pods that are not deleted yet: {remaining}")


_ACTIONS = {"restart": _restart, "undo": _undo, "revisions": _revisions, "drain": _drain}
