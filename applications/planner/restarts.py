"""Restart, once, the programs that may hold the address of a pod from before stable addresses.

A program such as nginx resolves a name only when it starts. It restarts just before the first
release that replaces the pod behind that name, so that none of its requests goes to a lost address.

Only applications that were migrated from 0.4.0 have such pods. For all others, `plan` returns
nothing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.model import descriptions, objects
from holdfast.applications.model.records import ObjectChange, PlannedStep, StepPurpose
from holdfast.applications.model.roles import ServiceRole

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.planner.inputs import PlanInputs

RESTARTED = "holdfast.dev/stable-addresses"
"""On a pod template that was restarted for this reason."""


class AddressRestarts(NamedTuple):
    """The result of `plan`."""

    steps: Sequence[PlannedStep]
    """The step that comes before all others of the release, if any program must restart."""
    old_addresses: Sequence[str]
    """The services whose pods still predate stable addresses after the release."""


def plan(inputs: PlanInputs, replaced: Container[ObjectName]) -> AddressRestarts:
    """Return the restarts that a release needs before it replaces the pods of some Deployments."""
    previous = inputs.basis.previous
    if previous is None or not previous.old_addresses:
        return AddressRestarts([], [])
    running = previous.description.spec
    workloads = {
        service.name: key
        for service in running.services
        if service.name in previous.old_addresses
        if objects.has_pods(inputs.live.get(key := descriptions.workload_of(running, service)))
    }
    leaving = {name for name, key in workloads.items() if key in replaced}
    # A pod that has the only copy of its files is worth more than an address.
    holders = _holders(previous.description, workloads.keys() - inputs.unsaved.keys(), leaving)
    remaining = sorted(workloads.keys() - leaving - holders.keys())
    written = {
        change.key: change
        for name, held in holders.items()
        if (change := _restart(inputs, workloads[name], held))
    }
    if not written:
        return AddressRestarts([], remaining)
    # A restart may depend on the very service that this release is to repair.
    statuses = (inputs.observed.status_of(workloads[name]) for name in leaving)
    awaited = [*written] if all(status.availableReplicas for status in statuses) else []
    cause = "names have stable addresses"
    step = PlannedStep(StepPurpose.PREPARE, cause, [*written.values()], awaited)
    return AddressRestarts([step], remaining)


def _restart(inputs: PlanInputs, key: ObjectName, held: str) -> ObjectChange | None:
    """Return the change that replaces a Deployment's pods, or None if that has happened before."""
    live = inputs.live[key]
    if (after := objects.with_pod_annotation(live, RESTARTED, "true")) == live:
        return None
    after = objects.annotated(after, {RELEASE: inputs.release})
    # A rollback replaces pods again, so it leaves the restart as it is.
    return ObjectChange(*key, live, after, after, f"it may hold the address of a pod of {held}")


def _holders(
    running: Description, marked: Collection[str], replaced: Collection[str]
) -> dict[str, str]:
    """Return the services to restart, each with one whose address it may hold.

    `marked` is `ReleaseRecord.old_addresses`, and the release replaces the pods of `replaced`.
    """
    services = [each for each in running.spec.services if each.name in marked]
    leaving = [each for each in services if each.name in replaced]
    found: dict[str, str] = {}
    for held in leaving:  # It grows, because a restart replaces pods too.
        for service in services:
            if service not in leaving and _may_hold(running, service, held):
                found[service.name] = held.name
                leaving.append(service)
    return found


def _may_hold(running: Description, service: ApplicationService, held: ApplicationService) -> bool:
    """Return whether a service may have resolved the name of `held`.

    The name may be in the image, so any service on the same network may have, except for databases
    and for what `held` itself needs.
    """
    if not descriptions.is_lasting(service) or not descriptions.is_lasting(held):
        return False
    if _names(running, service, held):
        return True
    is_needed = _names(running, held, service)
    is_store = service.resolvedRole == ServiceRole.DATA and not service.HasField("http")
    return bool({*service.networks} & {*held.networks}) and not (is_needed or is_store)


def _names(running: Description, service: ApplicationService, other: ApplicationService) -> bool:
    """Return whether a service depends on another, or has its name in a value or a command."""
    if any(each.name == other.name for each in service.dependsOn):
        return True
    values = descriptions.values_of(running, service.name)
    texts = [
        *descriptions.variables_of(running, service.name).values(),
        *values.files.values(),
        *values.references.values(),
        *(word.encode() for word in (*service.entrypoint, *service.command)),
    ]
    words = "|".join(map(re.escape, (other.name, *other.aliases)))
    pattern = re.compile(rf"(?<![\w.-])({words})(?![\w.-])".encode())
    return any(map(pattern.search, texts))
