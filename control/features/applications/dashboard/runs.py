"""Start a scheduled task, or a one-off command or shell. Each function raises ApiError.

A page can close at any moment, so a one-off pod belongs to a Job, which ends it after `RUN_S` and
is itself deleted `KEPT_S` later. The service's workload owns that Job, so it is not one of the
application's own objects, and is deleted with them.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from holdfast.api.features.applications import edits, operations
from holdfast.api.features.compose import names, one_off, short_forms
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.merge import Tree
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import form_error
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests

RUN_S = 3600
KEPT_S = 30
"""It is shorter than the default delay of alerts, so that a mistyped command alerts nobody."""


async def run_task(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Start the scheduled task `service` now, and send the name of its Job."""
    service = fields.required_text("service")
    application, _ = await requests.load(viewer, fields)
    job = await operations.run_task(viewer.client, application, service)
    await send({"job": job.metadata.name})


async def run_command(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Run `command`, or else a shell to attach to, and send the name of its Job."""
    text = fields.text("command")
    try:
        command = short_forms.shell_command(text) or shlex.split(text)
    except ValueError:
        raise form_error({"command": "it has an unclosed quote, or ends in a backslash"}) from None
    application, live = await requests.load(viewer, fields)
    workload = edits.find_service(live, fields.text("service"))
    resource, namespace = records.resource_of(workload["kind"]), application.namespace
    owner = await viewer.client.get(resource, workload["metadata"]["name"], namespace)
    message = objects.message_of(_job_for(workload, owner.metadata.uid, command))
    job = await viewer.client.create("jobs.batch", message, namespace)
    await send({"job": job.metadata.name})


def _job_for(workload: Tree, uid: str, command: Sequence[str]) -> Tree:
    name, labels = workload["metadata"]["name"], workload["metadata"]["labels"]
    template = one_off.template_for(workload, command or one_off.SHELL)
    if not command:
        template["spec"]["containers"][0] |= {"stdin": True, "tty": True}
        template["spec"]["terminationGracePeriodSeconds"] = 1  # A shell ignores SIGTERM.
    owner = {key: workload[key] for key in ("apiVersion", "kind")} | {"name": name, "uid": uid}
    identifying = (names.PROJECT_LABEL, names.SITE_LABEL, names.MANAGED_BY)
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "generateName": names.object_name(name, "run") + "-",
            "labels": {key: labels[key] for key in identifying if key in labels},
            "ownerReferences": [owner],
        },
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": RUN_S,
            "ttlSecondsAfterFinished": KEPT_S,
            "template": template,
        },
    }
