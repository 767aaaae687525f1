"""Find the project that a command means, and its pods.

These read only labels if a project has no Application, so that they work during an upgrade. The
role `view` in the project's namespace is enough.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.applications.commands.projects import project_targets
from holdfast.applications.commands.projects.project_targets import (
    ProjectPlace,
    ProjectPresence,
    ProjectUse,
)
from holdfast.applications.model import layouts, names, shared_pods
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import pod_states

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.session import ClusterTarget

POLL_S = 0.25


async def locate(
    client: Client, target: ClusterTarget, name: str, use: ProjectUse
) -> ApplicationClient:
    """Return the client for the project that the user means. Raises ApiError if that is unclear."""
    namespace, named = target.namespace, names.object_name(name)
    project = None
    if not target.namespace_flag and namespace != named:
        places = await asyncio.gather(*(_place(client, each, name) for each in (namespace, named)))
        context, own = (place for place, _ in places)
        if not project_targets.is_settled(use, context, own):
            context, own = await asyncio.gather(*(_with_objects(*each) for each in places))
        namespace = project_targets.choose(use, name, context, own)
        project = next(found for place, found in places if place.namespace == namespace)
    project = project or await applications.locate(client, namespace, layouts.project(name))
    return replace(project, context=target.context or "")


async def is_deployed(project: ApplicationClient) -> bool:
    """Return whether `deploy` has made a project, even if it is down."""
    if project.stored is not None:
        return project.stored.status.deployed
    if not (deployments := await project.labelled("deployments.apps")):
        return False
    from holdfast.api.objects import rollouts

    return any(rollouts.PROGRESS_DEADLINE in each.metadata.annotations for each in deployments)


async def pods_of(project: ApplicationClient) -> list[Pod]:
    """Return a project's pods by service and age, a shared one once for each service."""
    return sorted(
        (part for pod in await project.labelled("pods") for part in shared_pods.split(pod)),
        key=lambda pod: (pod_states.service_of(pod), pod.metadata.creationTimestamp.seconds),
    )


async def _place(
    client: Client, namespace: str, name: str
) -> tuple[ProjectPlace, ApplicationClient | None]:
    """Return whether a project is deployed in a namespace, as far as the user may see."""
    with tolerating(Reason.FORBIDDEN):
        project = await applications.locate(client, namespace, layouts.project(name))
        presence = (
            ProjectPresence.DEPLOYED if await is_deployed(project) else ProjectPresence.ABSENT
        )
        return ProjectPlace(namespace, presence), project
    return ProjectPlace(namespace, ProjectPresence.ABSENT), None


async def _with_objects(place: ProjectPlace, project: ApplicationClient | None) -> ProjectPlace:
    """Complete a result of `_place` with whether the namespace has anything of the project."""
    if project is not None and place.presence is ProjectPresence.ABSENT:
        with tolerating(Reason.FORBIDDEN):
            for kind in (*names.WORKLOADS, names.CLAIM, "Secret"):
                if await project.labelled(names.RESOURCES[kind]):
                    return place._replace(presence=ProjectPresence.STARTED)
    return place
