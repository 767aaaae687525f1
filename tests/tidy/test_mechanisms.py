"""Each mechanism is written once. These patterns find the usual shapes of a private copy."""

from __future__ import annotations

import re

import pytest

from tests.tidy.source import product

COPIES = {
    "system/process/subprocesses.py": (
        r"def _?run\(.*\n(?:[ )].*\n|\n){0,12}? .*(subprocess\.run|create_subprocess_exec)\("
        r"|capture_output=True,\s+(text|errors)="
        r'|memfd_create\("stdin"'
    ),
    "system/files/mount_table.py": r'"/proc/\S*mount(s|info)"',
    "system/files/atomic_files.py": r"os\.fsync\(|\btemp\w*\.(replace|rename)\(",
    "system/process/backoff.py": (
        r"2(\.0)? \*\* min\("
        r"|min\(.*(2 \* \S*(pause|delay|retry)|(pause|delay|step|backoff)_s \* 2\b)"
    ),
    "api/values/node_addresses.py": r'\.type == "(In|Ex)ternalIP"',
    "system/process/concurrency.py": (
        r"task\.cancel\(\)\s+await asyncio\.gather\(\*"
        r"|add_done_callback\(\S+\.discard\)"
        r"|suppress\(TimeoutError\):\s+async with \w+\.timeout\(.*\s+await \S+\.wait\(\)"
        r"|asyncio\.timeout(_at)?\("
    ),
    "api/values/times.py": r'"h": 3_?600',
    "cli/confirmation.py": r'click\.confirm(ation_option)?\(|[^.\w]input\(["f]',
    "control/dispatcher.py": r"(\]|\.task) = (?!asyncio|\S*loop)\S+\.create_task\(",
}
"""For each shared module, what a copy of its mechanism looks like."""
EXCEPTIONS = {
    "system/process/subprocesses.py": {
        "cli/features/images/builders.py",  # Streams the output.
        "cli/features/machines/purge.py",  # An Ansible module, which imports nothing of Holdfast.
        "cli/features/support/collection.py",  # Limits the output in bytes.
        "node/features/volumes/move_rsync.py",  # Streams the data.
    },
    "system/files/mount_table.py": {
        "cli/features/machines/purge.py",
        "node/stats/collector.py",  # Needs the options of overlay mounts.
    },
    "system/files/atomic_files.py": {
        "cli/features/backups/download.py",  # Locks its file against a second writer.
        "control/features/backups/relay/backend.py",  # Follows restic, on shared file systems.
        "control/store/directory.py",  # SQLite writes the file.
        "storaged/csi/_copy_tree.py",  # A program that imports nothing of Holdfast.
    },
    "api/values/times.py": {
        "control/cel/functions/times.py"
    },  # CEL defines the limits and the errors.
}


@pytest.mark.parametrize("shared", COPIES)
def test_there_is_no_private_copy(shared: str) -> None:
    found = {str(source.path) for source in product() if re.search(COPIES[shared], source.text)}
    assert found - {shared} == EXCEPTIONS.get(shared, set()), f"use {shared}"
