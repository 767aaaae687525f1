"""Verify a backup file and format its summary for `holdfast backup inspect`."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from holdfast.api.backup.reader import BackupSummary, CorruptBackupError, summarize
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.system.text.phrases import size_text


def inspect(path: Path) -> BackupSummary:
    """Read and verify the whole file and return its summary. Raises ApiError if it is damaged."""
    try:
        with path.open("rb") as file:
            return summarize(file)
    except CorruptBackupError as error:
        raise ApiError(Reason.BAD_REQUEST, f"{path} {error}") from None
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"{path}: {error.strerror}") from None


def format_text(path: Path, summary: BackupSummary) -> list[str]:
    """Return the summary as lines of text."""
    header = summary.header
    rows = [
        ["File", str(path)],
        ["Cluster", header.cluster_id],
        ["Revision", str(header.revision)],
        ["Taken", f"{_creation_time(summary):%Y-%m-%d %H:%M:%S} UTC"],
        ["Version", header.version],
        ["Size", size_text(summary.bytes)],
        ["Objects", str(summary.objects)],
        ["SHA-256", f"{summary.sha256} (verified)"],
    ]
    counts = [[resource, str(count)] for resource, count in summary.counts.items()]
    return [*format_table([], rows), "", *format_table(["RESOURCE", "OBJECTS"], counts)]


def to_json(path: Path, summary: BackupSummary) -> dict[str, Any]:
    """Return the summary as a JSON object. It does not include the CA key."""
    header = summary.header
    return {
        "file": str(path),
        "clusterID": header.cluster_id,
        "revision": header.revision,
        "createdAt": f"{_creation_time(summary):%Y-%m-%dT%H:%M:%SZ}",
        "version": header.version,
        "bytes": summary.bytes,
        "objects": summary.objects,
        "resources": summary.counts,
        "sha256": summary.sha256,
        "verified": True,
    }


def _creation_time(summary: BackupSummary) -> datetime:
    return datetime.fromtimestamp(summary.header.created_at_ms / 1000, UTC)
