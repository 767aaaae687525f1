"""Send one object to the page, as JSON, YAML and a description, whenever it changes."""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api import codec
from holdfast.api.describe import pages, related
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.patches.edits import editable_json
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.cache import CacheUpdate
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.offload import run_offloaded
from holdfast.system.process.concurrency import wait_for_event

INTERVAL_S = 0.2
"""The shortest time between two updates."""
REFRESH_S = 30.0
"""How often an unchanged object is read again, because its description has ages and Events."""


async def follow_object(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the object now and after each change, until cancelled. Raises ApiError.

    The cache only says when to read. The object is read through the API, as the user.
    """
    kind = by_resource(viewer.cache, fields.required_text("resource"))
    name = fields.required_text("name")
    namespace = fields.text("namespace") if kind.namespaced else ""
    key, changed = (kind.resource, namespace, name), asyncio.Event()

    def on_updates(updates: list[CacheUpdate]) -> None:
        if any(update.entry.key == key for update in updates):
            changed.set()

    unsubscribe, loop = viewer.subscribe(kind.resource, on_updates), asyncio.get_running_loop()
    try:
        while True:
            changed.clear()
            started = loop.time()
            data = await _read(viewer, kind, namespace, name)
            authorize_continuously(
                viewer.identity,
                "get",
                kind.resource,
                namespace=namespace,
                name=name,
                view=viewer.cache,
            )
            await send(data)
            await asyncio.sleep(min(max(INTERVAL_S, 4 * (loop.time() - started)), REFRESH_S))
            await wait_for_event(changed, REFRESH_S)
    finally:
        unsubscribe()


async def _read(viewer: DashboardViewer, kind: Kind, namespace: str, name: str) -> dict[str, Any]:
    try:
        message = await viewer.client.get(kind.resource, name, namespace)
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise
        return {"object": None, "yaml": "", "describe": ""}
    others = await related.fetch_related(viewer.client, kind, message, events=True)
    size = message.ByteSize() + 1024 * (len(others.pods) + len(others.replica_sets))
    return await run_offloaded(size, _render, kind, message, others, viewer.clock())


def _render(kind: Kind, message: Any, others: related.RelatedObjects, now: float) -> dict[str, Any]:
    tree = editable_json(kind, message)
    description = pages.describe(kind, message, others, now)
    return {"object": tree, "yaml": codec.dump_yaml(tree), "describe": description}
