"""Warn of the files that an application's pods would lose, in images that the nodes have pulled."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.bulk import lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.releases.publishing import TRANSIENT
from holdfast.api.objects import image_volumes
from holdfast.api.objects.references import selects
from holdfast.cli import session

if TYPE_CHECKING:
    from holdfast.api.features.releases.planner import ReleaseDraft
    from holdfast.api.features.releases.publishing import ReleaseClient


async def warn_of_unmounted(releases: ReleaseClient, draft: ReleaseDraft) -> None:
    """Print what nodes have reported about the pods of a release, unless the draft has said it."""
    with tolerating(Reason.FORBIDDEN, *TRANSIENT):
        for message in await _reports(releases, draft):
            if not any(warning.startswith(message) for warning in draft.warnings):
                session.warn(f"{message}: give it a volume, if you need them")


async def _reports(releases: ReleaseClient, draft: ReleaseDraft) -> list[str]:
    client, namespace = releases.client, releases.namespace
    listed = await client.list("events", namespace, fields=f"reason={image_volumes.UNMOUNTED}")
    keys = [BulkKey("pods", namespace, event.involvedObject.name) for event in listed.objects]
    pods = await lookups.get_existing(client, dict.fromkeys(keys))
    selectors = [
        change.after["spec"]["selector"].get("matchLabels", {})
        for change in draft.changes
        if change.kind == "Deployment" and change.after is not None
    ]
    messages = set()
    for key, event in zip(keys, listed.objects, strict=True):
        if key not in pods or pods[key].metadata.HasField("deletionTimestamp"):
            continue
        if any(selects(selector, pods[key].metadata.labels) for selector in selectors):
            messages.add(event.message)
    return sorted(messages)
