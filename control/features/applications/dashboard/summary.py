"""Send what the page of an application shows, apart from the health of its services.

The summary reads no Secret, so a user with the role `view` gets all of it. Releases are Secrets.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import names
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.applications import edits, operations
from holdfast.api.features.compose import drafts, hosts, one_off
from holdfast.api.features.gateway import exposure
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.publishing import load_objects
from holdfast.api.features.releases.records import CLAIM, ReleasePhase, StepPurpose, undo_range
from holdfast.api.objects import owners, readiness
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.features.releases.changes import LiveTrees
    from holdfast.api.features.releases.merge import Tree
    from holdfast.api.features.releases.records import ObjectName, StoredRelease
    from holdfast.api.messages import UnknownObject

HOSTS_MAX = 100
RUNS_MAX = 20
RELEASES_MAX = 20
TEXT_MAX = 700
"""The most characters of a release's description, commit or failure, or of a command."""
_DATABASES = re.compile("postgres|postgis|mysql|mariadb|mongo|redis|valkey|clickhouse|timescale")
_STEPS = {
    StepPurpose.PREPARE: "preparing the volumes and the services that the release command needs",
    StepPurpose.COMMAND: "running the release command",
    StepPurpose.ROLLOUT: "starting the new pods",
}


async def send_summary(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the services' roles, and the hosts, volumes and one-off runs. Raises ApiError."""
    application, client = requests.application_in(fields), viewer.client
    namespace, selector = application.namespace, application.selector
    readable = [
        kind
        for kind in (*records.WORKLOADS, "Ingress", CLAIM)
        if kind == "Deployment" or viewer.may("list", records.resource_of(kind), namespace)
    ]
    found = await load_objects(client, namespace, selector, readable)
    requests.check_size(application, found.values())
    jobs: list[Job] = []
    if "Job" in readable:
        limit = requests.OBJECTS_MAX
        jobs = (await client.list("jobs.batch", namespace, labels=selector, limit=limit)).objects
    await send(await asyncio.to_thread(_summarize, found, jobs))


async def follow_releases(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the releases, newest first, and again after each change. Raises ApiError."""
    async for history in requests.application_in(fields).releases(viewer.client).follow():
        await send(await asyncio.to_thread(_describe_history, history[-RELEASES_MAX:]))


def _summarize(found: Mapping[ObjectName, UnknownObject], jobs: Sequence[Job]) -> dict[str, Any]:
    live, main = objects.trees_of(found), list[str]()
    with tolerating(Reason.BAD_REQUEST, Reason.NOT_FOUND):
        main = [tree["metadata"]["name"] for tree in edits.code_services(live)]
    workloads = {key[1]: tree for key, tree in sorted(live.items()) if key[0] in records.WORKLOADS}
    runs = [job for job in jobs if _is_run(job)]
    runs.sort(key=lambda job: -job.metadata.creationTimestamp.seconds)
    return {
        "services": [
            {"name": name, "role": _role_of(tree, live, is_main=name in main)}
            for name, tree in workloads.items()
        ],
        "mainServices": main,
        "hosts": _describe_hosts(live),
        "directions": [
            exposure.directions(message)
            for key, message in sorted(found.items())
            if key[0] == "Ingress" and hosts.REDIRECT_ANNOTATION not in message.metadata.annotations
        ],
        "volumes": [
            {
                "name": name,
                "size": tree["spec"]["resources"]["requests"]["storage"],
                "phase": found[kind, name].status.phase,
                "services": [key for key in workloads if name in objects.claims_of(workloads[key])],
            }
            for (kind, name), tree in sorted(live.items())
            if kind == CLAIM
        ],
        "runs": [*map(_describe_run, runs[:RUNS_MAX])],
    }


def _role_of(workload: Tree, live: LiveTrees, *, is_main: bool) -> str:
    if workload["kind"] != "Deployment":
        return "Scheduled task" if workload["kind"] == "CronJob" else "Job"
    if drafts.http_port(workload) or ("Ingress", workload["metadata"]["name"]) in live:
        return "Web"
    repository = names.image_repository(one_off.main_container(workload)["image"])
    if _DATABASES.match(repository.rpartition("/")[2]):
        return "Database"
    return "Worker" if is_main else "Service"


def _describe_hosts(live: LiveTrees) -> list[dict[str, str]]:
    redirects = edits.all_hosts(live)
    return [
        {
            "host": host,
            "url": hosts.url_of(tree, host),
            "redirect": redirects[host],
            "ingress": name,
        }
        for (kind, name), tree in sorted(live.items())
        if kind == "Ingress"
        for host in hosts.hosts_of(tree)
    ][:HOSTS_MAX]


def _is_run(job: Job) -> bool:
    return bool(job.metadata.ownerReferences) and owners.controller_of(job.metadata) is None


def _describe_run(job: Job) -> dict[str, Any]:
    container = job.spec.template.spec.containers[0]
    ends = (end for end in ("Complete", "Failed") if readiness.is_true(job.status.conditions, end))
    return {
        "job": job.metadata.name,
        "command": "" if container.tty else " ".join(container.args).replace("$$", "$")[:TEXT_MAX],
        "status": next(ends, "Running"),
        "created": job.metadata.creationTimestamp.seconds,
    }


def _describe_history(history: Sequence[StoredRelease]) -> dict[str, Any]:
    """`previous` is the release that an undo returns to, 0 for the time before any, or None."""
    previous, current = None, operations.current_of(history)
    with tolerating(Reason.NOT_FOUND, Reason.INVALID):
        target, _ = undo_range(history)
        previous = target.info.number if target else 0
    rows = [
        {
            "number": each.info.number,
            "status": operations.status_of(each),
            "isCurrent": each is current,
            "isFinished": each.state.is_finished,
            "step": _step_of(each) if each is history[-1] else "",
            "created": each.secret.metadata.creationTimestamp.seconds,
            "author": operations.author_of(each),
            "commit": each.info.commit[:TEXT_MAX],
            "description": each.info.summary[:TEXT_MAX],
            "failure": each.state.message[:TEXT_MAX],
        }
        for each in reversed(history)
    ]
    return {"releases": rows, "previous": previous}


def _step_of(release: StoredRelease) -> str:
    """Return what an unfinished release is doing, or ""."""
    state = release.state
    if state.phase is ReleasePhase.ROLLING_BACK:
        return "taking its changes back"
    if state.is_finished:
        return ""
    if state.is_live:
        return "it is live, and is still rolled back if its new pods fail"
    with tolerating(Reason.INVALID):
        return _STEPS.get(release.plan().steps[state.step].purpose, "")
    return ""
