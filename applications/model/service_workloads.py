"""Read the Deployment, Job or CronJob that runs a service.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.batch.v1.batch_pb2 import CronJob, Job
from holdfast.api.objects import conditions
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PodTemplateSpec

ServiceWorkload = Deployment | Job | CronJob


def template_of(workload: ServiceWorkload) -> PodTemplateSpec:
    """Return the pod template of a workload itself, not a copy."""
    if isinstance(workload, CronJob):
        return workload.spec.jobTemplate.spec.template
    return workload.spec.template


def http_port(workload: ServiceWorkload) -> int:
    """Return the port that the gateway serves, or 0."""
    spec = template_of(workload).spec
    ports = (port for each in (*spec.initContainers, *spec.containers) for port in each.ports)
    return next((port.containerPort for port in ports if port.name == names.HTTP_PORT_NAME), 0)


def has_ended(job: Job) -> bool:
    """Return whether a Job has completed or failed."""
    return any(conditions.is_true(job.status.conditions, end) for end in ("Complete", "Failed"))
