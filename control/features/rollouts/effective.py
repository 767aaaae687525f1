"""The workload as its controller should see it, whose template may differ from the stored one.

Holdfast never changes a workload's spec, so GitOps tools see no drift.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TypeVar

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import configuration

WorkloadT = TypeVar("WorkloadT", apps.Deployment, apps.StatefulSet, apps.DaemonSet)


def effective_workload(stored: WorkloadT) -> WorkloadT | None:
    """Return the workload with the template to roll out, or None if that is not known yet.

    Never write the result back, except for its status.
    """
    template = configuration.resolved_template(stored)
    if template is None:
        return None
    if template is stored.spec.template:
        return stored
    effective = type(stored)()
    effective.CopyFrom(stored)
    effective.spec.template.CopyFrom(template)
    return effective
