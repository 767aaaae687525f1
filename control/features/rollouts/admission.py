"""Admits the annotations of automatic rollbacks and canary steps.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.errors import invalid
from holdfast.api.objects import rollouts
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload
    from holdfast.control.registry.drafts import RequestContext

KINDS = ("DaemonSet", "Deployment", "StatefulSet")
WARNINGS_MAX = 10


def admit(new: RollingWorkload, old: RollingWorkload | None, _context: RequestContext) -> None:
    """Raise ApiError if a write sets an annotation that is invalid."""
    kind = new.DESCRIPTOR.name
    if kind not in KINDS:
        return
    if errors := rollouts.validate(new, old):
        raise invalid(kind, new.metadata.name, errors)


def warnings(new: RollingWorkload) -> tuple[str, ...]:
    """Return warnings about annotations that are misspelled or have no effect."""
    if new.DESCRIPTOR.name not in KINDS:
        return ()
    return tuple(islice(rollouts.warnings(new), WARNINGS_MAX))


def register(admission: AdmissionRegistry) -> None:
    """Check the annotations of the workloads that have revisions."""
    plugin = AdmissionPlugin(validate=admit, warnings=warnings)
    admission.add_plugin(("daemonsets.apps", "deployments.apps", "statefulsets.apps"), plugin)
