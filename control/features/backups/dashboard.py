"""Send the page a part of the backups that `Backups.List` shows to the user, and delete one."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from holdfast.api.features.backups import backups
from holdfast.api.selectors.searches import RowSearch
from holdfast.control.dashboard.calls import stream_replies
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.tables import SEARCH_CHARACTERS_MAX
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup

ROWS_MAX = 50
DETAILS_MAX = 50
"""The most warnings, and the most skipped claims, that are sent for one backup."""
_LIST = "/holdfast.api.rpc.v1.Backups/List"


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions["backups"] = list_backups
    dashboard.actions["delete-backup"] = delete_backup


async def delete_backup(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Delete the backup `name` with its data, if it still has this `uid`. Raises ApiError."""
    from holdfast.api.features.backups.client import delete_with_data, require_writable

    name, uid = fields.required_text("name"), fields.required_text("uid")
    await require_writable(viewer.client, await viewer.client.get(backups.BACKUPS, name))
    if not fields.flag("dryRun"):
        await delete_with_data(viewer.client, name, uid)


async def list_backups(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the matching backups from `offset` on, with the newest first. Raises ApiError."""
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.rpc.v1 import backups_pb2 as wire

    namespace = fields.text("namespace")
    search = RowSearch(fields.text("search", SEARCH_CHARACTERS_MAX))
    offset = fields.integer("offset", 0, 1 << 31, 0)
    limit = fields.integer("limit", 0, ROWS_MAX, ROWS_MAX)
    matching, slices = [], Slices()
    request, read = wire.BackupListRequest(), wire.BackupListReply.FromString
    async with contextlib.aclosing(stream_replies(viewer.client, _LIST, request, read)) as replies:
        async for reply in replies:
            backup = Backup.FromString(reply.backup)
            if _matches(backup, namespace, search):
                matching.append(reply.backup)
            await slices.pause()
    rows = []
    for serialized in matching[::-1][offset : offset + limit]:
        rows.append(_row(Backup.FromString(serialized)))
        await slices.pause()
    await send({"backups": rows, "total": len(matching)})


def _matches(backup: Backup, namespace: str, search: RowSearch) -> bool:
    spec = backup.spec
    namespaces = backup.status.namespaces or spec.namespaces
    if namespace and namespaces and namespace not in namespaces:
        return False
    texts = (backup.metadata.name, spec.schedule, spec.repository, backups.shown_phase(backup))
    scope = f"namespace {' '.join(spec.namespaces)}" if spec.namespaces else "whole cluster"
    return search.matches((*texts, scope, backups.damage(backup) or backup.status.message))


def _row(backup: Backup) -> dict[str, Any]:
    spec, status, warnings = backup.spec, backup.status, backups.warnings(backup)
    skipped = backups.left_out(backup)
    return {
        "name": backup.metadata.name,
        "phase": backups.shown_phase(backup),
        "message": backups.damage(backup) or status.message,
        "time": backups.taken_at(backup),
        "repository": spec.repository,
        "schedule": spec.schedule,
        "namespaces": list(spec.namespaces),
        "bytes": backups.size_bytes(backup),
        "savedClaims": sum(bool(volume.snapshot) for volume in status.volumes),
        "warningCount": len(warnings),
        "warnings": warnings[:DETAILS_MAX],
        "skippedCount": len(skipped),
        "skipped": [{"claim": data, "message": reason} for data, reason in skipped[:DETAILS_MAX]],
    }
