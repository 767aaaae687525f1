"""The words in which a command shows a release: its plan, its services, and its JSON.

They speak of services, and not of the objects that a service consists of.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.model import descriptions, names, records
from holdfast.applications.model.descriptions import ReleaseTask
from holdfast.applications.model.records import ServiceAction
from holdfast.applications.operations import operations
from holdfast.system.structures import multimaps
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ApplicationSpec,
        ServiceChange,
    )
    from holdfast.api.rpc.v1.resources_pb2 import WaitResult
    from holdfast.applications.model.names import ObjectName

STARTING = "starting"
ORDINARY_START_S = 30.0
"""How long a service may take to start before the details of an ordinary start are shown."""
_NAMED_MAX = 20
_VARIABLES_MAX = 200
_ORDINARY = ("Progressing", "Starting", "Initializing", "DependenciesMet")
"""The reasons of a wait with which nothing is wrong."""


def plan_lines(release: ApplicationRelease, width: int | None = None) -> list[str]:
    """Return a line for each service that changes, which is wrapped if there is a `width`."""
    status = release.status
    rows = {each.name: "; ".join(_phrases(each)) for each in status.services}
    column = max((len(name) for name in rows if rows[name]), default=0)
    entries = [(f"  {name:{column}}  ", text) for name, text in rows.items() if text]
    if unchanged := [name for name in rows if not rows[name]]:
        entries.append(("  Unchanged: ", ", ".join(unchanged)))
    entries += _decisions(status.services)
    is_new = all(each.action == ServiceAction.ADDED for each in status.services)
    stored = release.spec.storedVariables if status.services else ()  # Only then is there a plan.
    entries += [
        (f"  {head}: ", phrases.join_first(listed, _VARIABLES_MAX))
        for head, listed in (
            ("Stores the variables" if is_new else "Updates the stored variables", stored),
            ("Keeps the stored values of", status.keptVariables),
            ("Takes from the last release", status.reusedVariables),
            ("Releases the staged values of", status.stagedVariables),
        )
        if listed
    ]
    lines = [f"Plan of release {status.number}:" if status.number else "Plan:"]
    for head, text in entries:
        if width is None:
            lines.append(head + text)
            continue
        lines += textwrap.wrap(
            text,
            width,
            initial_indent=head,
            subsequent_indent=" " * (column + 4),
            break_long_words=False,
            break_on_hyphens=False,
        )
    return lines if entries else []


def _decisions(changes: Sequence[ServiceChange]) -> Iterator[tuple[str, str]]:
    """Yield the head and the text of the lines about roles, uses, ports and gaps."""
    roles = {each.name: each.role for each in changes if each.role}
    uses = {name: use for each in changes for name, use in each.volumeUses.items()}
    for head, decided in ("Roles", roles), ("Volumes", uses):
        groups = multimaps.grouped(sorted(decided), decided.__getitem__)
        named = (f"{', '.join(groups[value])} ({value.lower()})" for value in sorted(groups))
        if groups:
            yield f"  {head}: ", "; ".join(named)
    yield from (
        ("  Ports: ", f"{each.name} {'; '.join(each.ports)}") for each in changes if each.ports
    )
    yield from (("  Gap: ", f"{each.name} {each.gap}.") for each in changes if each.gap)


def _phrases(change: ServiceChange) -> Iterator[str]:
    if change.action in (ServiceAction.ADDED, ServiceAction.REMOVED):
        yield "new service" if change.action == ServiceAction.ADDED else "removed"
    # The line of the build has named such an image in full.
    is_built = change.image.startswith((STORED_IMAGES, names.BUILT_IMAGE_PREFIX))
    if is_built and ":" not in change.image:  # A dry run has not built it.
        yield "builds its image"
    elif change.image:
        yield f"image {change.image.rpartition(':')[2][:12] if is_built else change.image}"
    for verb, listed in (
        ("adds", change.addedVariables),
        ("changes", change.changedVariables),
        ("removes", change.removedVariables),
        ("serves", change.addedHosts),
        ("stops serving", change.removedHosts),
    ):
        if listed:
            yield f"{verb} {', '.join(listed)}"
    yield from change.details


def services_in(spec: ApplicationSpec, workload: ObjectName) -> list[ApplicationService]:
    """Return the services that a workload runs."""
    return [each for each in spec.services if descriptions.workload_of(spec, each) == workload]


def task_of(release: ApplicationRelease, job: str) -> tuple[ApplicationService, ReleaseTask] | None:
    """Return the service whose release command or check a Job runs, and which of the two it is."""
    spec, number = release.status.spec, release.status.number
    found = (
        (each, task)
        for each in spec.services
        for task in ReleaseTask
        if descriptions.command_job(spec, each.name, task, number) == job
    )
    return next(found, None)


def is_ordinary(result: WaitResult) -> bool:
    """Return whether a workload is only on its way, with nothing wrong."""
    return result.reason_code in _ORDINARY


def state_of(service: ApplicationService, result: WaitResult, waited_s: float) -> str:
    """Return what a service is doing while its workload is not ready."""
    if waited_s < ORDINARY_START_S or result.reason_code == "Initializing":
        if is_ordinary(result):
            return STARTING
        if result.reason_code == "WaitingForDependency" and service.dependsOn:
            needed = [each.name for each in service.dependsOn]
            return f"waiting for {phrases.join_first(needed, _NAMED_MAX)}"
    reason = reason_of(result).removeprefix(f"container {service.name} ")
    return reason.replace("readiness probe", "health check")


def reason_of(result: WaitResult) -> str:
    """Return why an object is not ready, without the name of the pod that shows it."""
    return result.reason.rpartition(f"pod {result.pod}: ")[2] if result.pod else result.reason


def describe_failure(release: ApplicationRelease) -> str:
    """Return `records.describe_failure` with the service's name in place of its objects' names."""
    text, service = records.describe_failure(release), release.status.failedService
    if (workload := operations.failed_workload(release)) is None:
        return text
    kind, name = workload[0].lower(), re.escape(workload[1])
    pattern = rf": ({kind}|ingress)/{name} failed: (pod {name}-\S+: )?"
    return re.sub(pattern, lambda _: f": {service} failed: ", text, count=1)


def to_json(
    release: ApplicationRelease, application: str, urls: Sequence[str] = (), error: str = ""
) -> dict[str, object]:
    """Return the report of `-o json`. `error` says why the command exits with 1."""
    spec, status = release.spec, release.status
    return {
        "application": application,
        "namespace": release.metadata.namespace,
        "name": release.metadata.name or None,
        "number": status.number or None,
        "status": status.phase or records.ReleasePhase.QUEUED,
        "summary": spec.summary,
        "message": spec.message,
        "commit": spec.commit,
        "author": operations.author_of(release) if spec.HasField("author") else None,
        "services": [*map(_service_json, status.services)],
        "storedVariables": [*spec.storedVariables],
        "keptVariables": [*status.keptVariables],
        "reusedVariables": [*status.reusedVariables],
        "stagedVariables": [*status.stagedVariables],
        "warnings": [*status.warnings],
        "urls": [*urls],
        "error": error,
    }


def _service_json(change: ServiceChange) -> dict[str, object]:
    """Return the change of a service as JSON. Every field is there, also if it is empty."""
    values = {field.name: getattr(change, field.name) for field in change.DESCRIPTOR.fields}
    plain = {name: value if isinstance(value, str) else [*value] for name, value in values.items()}
    return {**plain, "volumeUses": dict(sorted(change.volumeUses.items()))}
