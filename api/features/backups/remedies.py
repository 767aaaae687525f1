"""Says what makes the next backup good, for commands and for the health rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.features.backups import backups, host_paths
from holdfast.api.features.backups.host_paths import OmissionReason

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup

COMMANDS_MAX = 3
"""The most namespaces, and the most claims, for which a command is given."""


class BackupRemedy(NamedTuple):
    """One thing that the user can do."""

    text: str
    command: str = ""


def remedies(backup: Backup) -> Iterator[BackupRemedy]:
    """Yield the remedies for a backup's defects. Those that give up data come last."""
    if not all(map(backups.is_consistent, backup.status.volumes)):
        yield BackupRemedy(
            "allow a longer pause with --max-pause (maxPauseSeconds), or make the files consistent"
            " with a hook (--before) in each pod that writes them"
        )
    if unsaved := backups.unsaved_paths(backup):
        yield BackupRemedy(
            "backups save only claims, so move the data of each path to one: in a Compose file, to"
            " a named volume. If a pod only reads a path, mount it read-only"
        )
    namespaces = dict.fromkeys(item.namespace for item in unsaved if item.path)
    for namespace in list(namespaces)[:COMMANDS_MAX]:
        paths = {
            item.path
            for item in backup.status.omitted
            if item.namespace == namespace
            and item.reason in (OmissionReason.UNSAVED, OmissionReason.EXCLUDED)
        }
        annotation = f"{host_paths.EXCLUDED_PATHS}={','.join(sorted(paths))}"
        yield BackupRemedy(
            "if these paths hold nothing that you need, exclude them",
            shell_line("holdfast", "annotate", "--overwrite", "namespace", namespace, annotation),
        )
    for item in backups.unprotected(backup)[:COMMANDS_MAX]:
        claim = ("-n", item.namespace, "pvc", item.claim)
        yield BackupRemedy(
            f"if you do not need the data of claim {item.namespace}/{item.claim}, exclude it",
            shell_line("holdfast", "annotate", *claim, f"{backups.CLAIM_ANNOTATION}=false"),
        )


def as_lines(backup: Backup) -> str:
    """Return the remedies as indented lines, each after a line break, to end an error message."""
    return "".join(
        f"\n  {remedy.text}" + (f": {remedy.command}" if remedy.command else "")
        for remedy in remedies(backup)
    )
