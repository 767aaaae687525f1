"""Start a scheduled task, or a one-off command or shell. Each function raises ApiError.

A page can close at any moment, so a one-off pod belongs to a Job, which ends it after `RUN_S` and
is itself deleted `KEPT_S` later. The service's workload owns that Job, so it is not one of the
application's own objects, and is deleted with them.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from holdfast.api.batch.v1.batch_pb2 import Job, JobSpec
from holdfast.applications.compose import short_forms
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import layouts, names, one_off
from holdfast.applications.model.service_workloads import ServiceWorkload
from holdfast.applications.operations import operations
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import form_error
from holdfast.control.dashboard.viewer import DashboardViewer, Send

RUN_S = 3600
KEPT_S = 30
"""It is shorter than the default delay of alerts, so that a mistyped command alerts nobody."""


async def run_task(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Start the scheduled task `service` now, and send the name of its Job."""
    service = fields.required_text("service")
    application, _ = await requests.load(viewer, fields)
    job = await operations.run_task(application, service)
    await send({"job": job.metadata.name})


async def run_command(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Run `command`, or else a shell to attach to, and send the name of its Job."""
    text = fields.text("command")
    try:
        command = short_forms.shell_command(text) or shlex.split(text)
    except ValueError:
        raise form_error({"command": "it has an unclosed quote, or ends in a backslash"}) from None
    application, live = await requests.load(viewer, fields)
    spec = (await application.running()).status.spec
    workload, container = operations.find_workload(spec, live, fields.text("service"))
    job = _job_for(workload, container, command)
    job.metadata.labels.update(layouts.of(spec).labels)
    created = await viewer.client.create("jobs.batch", job, application.namespace)
    await send({"job": created.metadata.name})


def _job_for(workload: ServiceWorkload, container: str, command: Sequence[str]) -> Job:
    template = one_off.template_for(workload, command or one_off.SHELL, container)
    if not command:
        template.spec.containers[0].stdin = template.spec.containers[0].tty = True
        template.spec.terminationGracePeriodSeconds = 1  # A shell ignores SIGTERM.
    spec = JobSpec(
        backoffLimit=0,
        activeDeadlineSeconds=RUN_S,
        ttlSecondsAfterFinished=KEPT_S,
        template=template,
    )
    job, kind, owner = Job(spec=spec), workload.DESCRIPTOR.name, workload.metadata
    job.metadata.generateName = names.object_name(owner.name, "run") + "-"
    job.metadata.ownerReferences.add(
        apiVersion=names.API_VERSIONS[kind], kind=kind, name=owner.name, uid=owner.uid
    )
    return job
