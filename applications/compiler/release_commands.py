"""Compile the Job that runs a service's release command or check.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.batch.v1.batch_pb2 import Job, JobSpec
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.applications.compiler.containers import SecretWords
from holdfast.applications.model import descriptions, layouts
from holdfast.applications.model.descriptions import ReleaseTask
from holdfast.applications.model.one_off import template_for
from holdfast.applications.model.service_workloads import ServiceWorkload

if TYPE_CHECKING:
    from holdfast.applications.model.descriptions import Description

LIMITS_S = {ReleaseTask.COMMAND: 3600, ReleaseTask.CHECK: 300}
"""How long each may run. Visitors get the unproven code while a check does."""


def release_objects(
    description: Description, service: str, task: ReleaseTask, workload: ServiceWorkload, name: str
) -> list[Secret | Job]:
    """Return the Job of a service's command, after the Secret that it needs, if any.

    Both have only `name` as their metadata. Raises ApiError unless the description compiles.
    """
    template = template_for(workload, ())
    container = template.spec.containers[0]
    words = SecretWords(container, name, "HOLDFAST_RELEASE_WORD_")
    described = descriptions.service_of(description.spec, service)
    written = descriptions.command_templates(described)[task.position]
    texts = descriptions.commands_of(description, service)[task.position]
    if layouts.of(description.spec).has_processes and not container.command:
        variables = descriptions.variables_of(description, service)
        container.args[:] = words.process_arguments(written, texts, variables)
    else:
        container.args[:] = words.arguments(written, texts)
    spec = JobSpec(backoffLimit=0, activeDeadlineSeconds=LIMITS_S[task], template=template)
    job = Job(metadata=ObjectMeta(name=name), spec=spec)
    return [Secret(metadata=job.metadata, data=words.data), job] if words.data else [job]
