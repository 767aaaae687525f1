"""Sends the calls to the pool's controller service to a node that can reach the monitors.

A failover waits for attaching and detaching, so those calls leave a node that no longer reaches the
monitors. Other calls stay with their node while it is ready, because repeating slow work elsewhere
only adds load. Every call can be repeated on another node.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from holdfast.api.features.storagepool import keys
from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims
from holdfast.api.objects.storage.replicated import DRIVER
from holdfast.control.features.storagepool.assignments import find_attachment
from holdfast.control.sessions.drivers import CsiCaller, CsiDriverError
from holdfast.system.process.concurrency import in_background

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.storagepool.reports import StorageReports

UNAVAILABLE = 14
"""The gRPC status code."""
PATIENCE_S = 20.0
"""How long to try other nodes before the controller gets the error."""
_POLL_S = 0.25


async def call_controller(
    view: ClusterView, reports: StorageReports, drivers: CsiCaller, method: str, request: Any
) -> Any:
    """Make a call and return its response. Raises CsiDriverError."""
    is_urgent = method in ("ControllerPublishVolume", "ControllerUnpublishVolume")
    if is_urgent:
        request = _for_attachment(view, request)
    clock = asyncio.get_running_loop().time
    deadline, failed = clock() + PATIENCE_S, set[str]()
    error = CsiDriverError(UNAVAILABLE, "the storage pool's monitors have no quorum")

    def able() -> set[str]:
        return {name for name in reports.observed_at if _is_ready(view, name)}

    while clock() < deadline and not (failed and able() <= failed):
        # A repeated call goes to the same node, where a long copy may still be running.
        if node := min(able() - failed, default=""):
            async with in_background(drivers.call(node, DRIVER, method, request)) as call:
                while not call.done() and (node in able() if is_urgent else _is_ready(view, node)):
                    await asyncio.wait([call], timeout=_POLL_S)  # noqa: TID251  # One task.
                try:
                    if call.done():
                        return call.result()
                except CsiDriverError as failure:
                    if failure.code != UNAVAILABLE:
                        raise
                    error = failure
                    failed.add(node)
        await asyncio.sleep(_POLL_S)
    raise error


def _for_attachment(view: ClusterView, request: Any) -> Any:
    """Return the request with the attachment's user and claim, and whether its node has let go."""
    attachment = find_attachment(view, request.volume_id, request.node_id)
    if attachment is None:
        raise CsiDriverError(UNAVAILABLE, "the VolumeAttachment does not exist")
    request = copy_of(request)
    user = keys.attachment_user(request.volume_id, attachment.metadata.uid)
    request.secrets[keys.USER_FIELD] = user
    if volume := view.get(claims.VOLUMES, "", attachment.spec.source.persistentVolumeName):
        claim = volume.message.spec.claimRef
        request.secrets[keys.CLAIM_FIELD] = f"{claim.namespace}/{claim.name}"
    if hasattr(request, "reason") and _is_ready(view, request.node_id):
        request.reason = request.NODE_CLEANUP_SUCCEEDED
    return request


def _is_ready(view: ClusterView, name: str) -> bool:
    entry = view.get("nodes", "", name)
    return entry is not None and readiness.node_ready(entry.message)
