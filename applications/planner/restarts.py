"""Restart, once, the programs that may hold the address of a pod from before stable addresses.

A program such as nginx resolves a name only when it starts. It restarts just before the first
release that replaces the pod behind that name, so that none of its requests goes to a lost address.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Collection
from typing import TYPE_CHECKING

from holdfast.api.objects.release_marks import RECREATED_BY
from holdfast.applications.model import descriptions, objects, overrides

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree

RESTARTED = "holdfast.dev/stable-addresses"
"""On a pod template that was restarted for this reason."""


def holders(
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


def restarted(deployment: Tree) -> Tree:
    """Return a Deployment whose pods are replaced, unless that has happened before."""
    return _marked(deployment, RESTARTED, "true")


def recreated(workload: Tree, release: str) -> Tree:
    """Return a workload whose containers are recreated, as with `--force-recreate`."""
    return _marked(workload, RECREATED_BY, release)


def _marked(workload: Tree, key: str, value: str) -> Tree:
    workload = copy.deepcopy(workload)
    metadata = objects.template_of(workload).setdefault("metadata", {})
    metadata.setdefault("annotations", {})[key] = value
    return workload


def _may_hold(running: Description, service: ApplicationService, held: ApplicationService) -> bool:
    """The name may be in the image, so only databases and what `held` needs get the doubt."""
    if not descriptions.is_lasting(service) or not descriptions.is_lasting(held):
        return False
    if _names(running, service, held):
        return True
    is_needed = _names(running, held, service)
    is_store = overrides.is_database(running.spec, service) and not service.HasField("http")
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
