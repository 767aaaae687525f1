"""The namespaces in which the migration is not over, and what `holdfast why` says about them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.planning.diagnosis.context import DiagnosisContext

RESOURCE = "~unmigrated"
"""The internal resource with a row for each such namespace, whose value says what is left."""


def key_of(namespace: str) -> Key:
    """Return the key of a namespace's row."""
    return Key(RESOURCE, "", namespace)


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report each row. This is a `ClusterRule`."""
    found = {}
    for entry in context.cluster.list(RESOURCE):
        found[f"applications-{entry.key.name}"] = diagnosis = Diagnosis()
        diagnosis.report(
            "ApplicationNotMigrated",
            f'in the namespace "{entry.key.name}", {entry.data.decode()}',
            "its pods are not affected, and the cluster keeps trying. Remove the cause, or deploy"
            " the application again, which begins a new history of releases",
        )
    return found
