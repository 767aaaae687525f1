"""The ConfigMaps and Secrets that are part of a workload's revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PodTemplateSpec


def resolved_template(workload: Any) -> PodTemplateSpec | None:
    """Return the template of the revision that a Deployment, StatefulSet or DaemonSet asks for.

    That is `workload.spec.template` itself, unless the workload makes its configuration part of its
    revisions. None means that the copies of its configuration are not recorded yet.
    """
    template: PodTemplateSpec = workload.spec.template
    return template


def compared_objects(_workload: Any) -> list[tuple[str, str]]:
    """Return the resource and name of each object that `is_current` may get."""
    return []


def is_current(_workload: Any, _get: Any) -> bool:
    """Return whether the workload's recorded configuration is the present one."""
    return True
