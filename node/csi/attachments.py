"""Wait for a VolumeAttachment, and hold it with a finalizer while the volume is mounted here.

The finalizer (`csi.ON_NODE`) keeps the volume from being detached.
"""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api.client import Client, EventType
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import remove_where
from holdfast.api.objects.storage import csi
from holdfast.node.volumes.files import VolumeError

WAIT_S = 20.0
"""How long to wait for the attachment. The mount then fails with an error, and is retried."""


async def hold(client: Client, node: str, name: str) -> dict[str, str]:
    """Wait for the attachment, add the finalizer and return the attachment metadata.

    `name` is the VolumeAttachment's name, and `node` is this node's. Raises VolumeError or
    ApiError.
    """
    last_error = [""]
    try:
        async with asyncio.timeout(WAIT_S):
            attachment = await _wait_attached(client, node, name, last_error)
    except TimeoutError:
        reason = f": {last_error[0]}" if last_error[0] else ""
        raise VolumeError(f"the volume is not attached to this node yet{reason}") from None
    if csi.ON_NODE not in attachment.metadata.finalizers:
        attachment.metadata.finalizers.append(csi.ON_NODE)
        # This fails with a conflict if the object changed meanwhile.
        await client.update(csi.ATTACHMENTS, attachment)
    return dict(attachment.status.attachmentMetadata)


async def _wait_attached(client: Client, node: str, name: str, last_error: list[str]) -> Any:
    """Return the VolumeAttachment once it is attached.

    The latest attach error is stored in `last_error[0]`, for the caller to report after a timeout.
    """
    async for batch in client.watch(csi.ATTACHMENTS, fields=f"spec.nodeName={node}"):
        for event in batch:
            if event.type in (EventType.DELETED, EventType.BOOKMARK):
                continue
            attachment = event.object
            if attachment.metadata.name != name or attachment.metadata.HasField(
                "deletionTimestamp"
            ):
                continue
            if attachment.status.attached:
                return attachment
            last_error[0] = attachment.status.attachError.message
    raise ApiError(Reason.UNAVAILABLE, "the control node ended the watch")


async def remove_finalizer(client: Client, node: str, name: str) -> None:
    """Remove the finalizer after the volume was unmounted. Raises ApiError."""
    for attachment in (await client.list(csi.ATTACHMENTS, fields=f"spec.nodeName={node}")).objects:
        if attachment.metadata.name == name and csi.ON_NODE in attachment.metadata.finalizers:
            remove_where(attachment.metadata.finalizers, lambda finalizer: finalizer == csi.ON_NODE)
            await client.update(csi.ATTACHMENTS, attachment)
