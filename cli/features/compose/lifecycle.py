"""Find, stop and remove the objects of a project.

An object belongs to a project if it has the project's label and no owner, unless the label was
copied to it. The role `edit` in the project's namespace is enough.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import claim_users
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.compose import copies, names, shared_pods
from holdfast.api.features.releases.publishing import ReleaseClient, load_objects
from holdfast.api.features.releases.records import WORKLOADS
from holdfast.api.objects import rollouts
from holdfast.cli.apply.applyset import ID, ApplySet
from holdfast.cli.features.compose import inventory, status, targets
from holdfast.cli.features.compose.inventory import RESOURCES, ProjectObject
from holdfast.cli.features.compose.targets import ProjectPlace, ProjectPresence, ProjectUse
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.messages import UnknownObject
    from holdfast.cli.session import ClusterTarget

POLL_S = 0.25
STOP_MARGIN_S = 60.0
"""How long to wait for pods to stop, in addition to their grace period."""


@dataclass(frozen=True, slots=True)
class ProjectClient:
    """A client for the objects of one project."""

    client: Client
    name: str
    namespace: str

    @property
    def applyset(self) -> ApplySet:
        """Return the ApplySet of the project's objects."""
        return ApplySet("configmaps", names.object_name("compose", self.name), self.namespace)

    @property
    def releases(self) -> ReleaseClient:
        """Return the client for the project's releases."""
        return ReleaseClient(self.client, self.namespace, names.release_label(self.name), self.name)

    async def labelled(self, resource: str) -> list[Any]:
        """Return the objects of a resource that have the project's label."""
        selector = names.project_selector(self.name)
        return (await self.client.list(resource, self.namespace, labels=selector)).objects

    async def pods(self) -> list[Pod]:
        """Return the project's pods by service and age, a shared one once for each service."""
        return sorted(
            (part for pod in await self.labelled("pods") for part in shared_pods.split(pod)),
            key=lambda pod: (status.service_of(pod), pod.metadata.creationTimestamp.seconds),
        )

    async def objects(self) -> list[ProjectObject]:
        """Return the objects that the project created."""
        found = await load_objects(self.client, self.namespace, names.project_selector(self.name))
        return [ProjectObject(kind, message) for (kind, _), message in found.items()]

    async def presence(self) -> ProjectPresence:
        """Return what the namespace has of the project, as far as the user may see."""
        if await self.is_deployed():
            return ProjectPresence.DEPLOYED
        found = await asyncio.gather(*map(self._visible, (*WORKLOADS, inventory.CLAIM, "Secret")))
        return ProjectPresence.STARTED if any(found) else ProjectPresence.ABSENT

    async def is_deployed(self) -> bool:
        """Return whether `deploy` has made the project, even if it is down."""
        summaries = []
        with tolerating(Reason.FORBIDDEN):
            summaries = [release.info.summary for release in await self.releases.history()]
        marks = (each.metadata.annotations for each in await self._visible("Deployment"))
        rolls_back = any(rollouts.PROGRESS_DEADLINE in annotations for annotations in marks)
        return targets.is_deployed(summaries, rolls_back=rolls_back)

    async def lent_claims(self) -> set[tuple[str, str]]:
        """Return the kinds and names of the claims that something outside the project mounts."""
        return {
            (inventory.CLAIM, claim)
            for user in await claim_users.find(self.client, self.namespace)
            if user.pod_metadata.labels.get(names.PROJECT_LABEL) != names.label_value(self.name)
            for claim in user.claims
        }

    async def remove(self, objects: Sequence[ProjectObject]) -> bool:
        """Delete objects: first the workloads, each after those that depend on it have stopped.

        Return whether all of their pods have stopped in time.
        """
        has_stopped = True
        for group in inventory.stop_order(objects):
            await asyncio.gather(*map(self._delete, group))
            has_stopped &= await self._wait_for_stop(group, "deleted")
        for item in objects:
            if not item.is_workload:
                await self._delete(item)
                click.echo(f"{item.kind.lower()}/{item.name} deleted")
        return has_stopped

    async def stop(self, objects: Sequence[ProjectObject], *, in_order: bool = True) -> None:
        """Scale the Deployments to zero and delete the Jobs and CronJobs.

        With `in_order`, wait for each to stop before those that it depends on are stopped.
        """
        for group in inventory.stop_order(objects):
            for item in group:
                if item.kind != "Deployment":
                    await self._delete(item)
                    continue
                with tolerating(Reason.NOT_FOUND):
                    patch = b'{"spec": {"replicas": 0}}'
                    resource = RESOURCES[item.kind]
                    await self.client.patch(resource, item.name, self.namespace, "merge", patch)
            if in_order:
                await self._wait_for_stop(group, "stopped")

    async def end_releases(self) -> None:
        """Delete the unfinished releases, which would create objects again, and all their Jobs."""
        history = await self.releases.history()
        for release in history:
            if not release.state.is_finished:
                with tolerating(Reason.NOT_FOUND):
                    await self.client.delete("secrets", release.name, self.namespace)
        uids = {release.secret.metadata.uid for release in history}
        for job in (await self.client.list(RESOURCES["Job"], self.namespace)).objects:
            if any(owner.uid in uids for owner in job.metadata.ownerReferences):
                await self._delete(ProjectObject("Job", job))

    async def remove_leftovers(self) -> None:
        """Delete the parent of the project's ApplySet, and the pods that `run` has left."""
        parent, selector = self.applyset, names.project_selector(self.name)
        await self.client.delete_collection(
            parent.resource, self.namespace, labels=f"{ID}={parent.id}"
        )
        await self.client.delete_collection("pods", self.namespace, labels=selector)

    async def forget(self) -> None:
        """Delete what stays as long as the data does: the releases, and a copy's policy."""
        await self.releases.forget()
        with tolerating(Reason.NOT_FOUND):
            policy = copies.egress_policy(self.name)
            await self.client.delete(RESOURCES["NetworkPolicy"], policy, self.namespace)

    async def _visible(self, kind: str) -> list[UnknownObject]:
        with tolerating(Reason.FORBIDDEN):
            return await self.labelled(RESOURCES[kind])
        return []

    async def _delete(self, item: ProjectObject) -> None:
        with tolerating(Reason.NOT_FOUND):
            uid = item.message.metadata.uid
            await self.client.delete(RESOURCES[item.kind], item.name, self.namespace, uid=uid)

    async def _wait_for_stop(self, group: Sequence[ProjectObject], verb: str) -> bool:
        services = {item.service for item in group}
        grace_s = max(item.template.spec.terminationGracePeriodSeconds for item in group)
        listed, has_stopped = ", ".join(sorted(services)), True
        try:
            async with StatusLine(f"stopping {listed}"), asyncio.timeout(grace_s + STOP_MARGIN_S):
                while services & set(map(status.service_of, await self.pods())):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            click.echo(f"Warning: pods of {listed} have not stopped; is their node down?", err=True)
            has_stopped = False
        for item in group:
            click.echo(f"{item.kind.lower()}/{item.name} {verb}")
        return has_stopped


async def locate(
    client: Client, target: ClusterTarget, name: str, use: ProjectUse
) -> ProjectClient:
    """Return the client for the project that the user means. Raises ApiError if that is unclear."""
    namespace, named = target.namespace, names.object_name(name)
    if not target.namespace_flag and namespace != named:
        candidates = [ProjectClient(client, name, each) for each in (namespace, named)]
        places = [ProjectPlace(each.namespace, await each.presence()) for each in candidates]
        namespace = targets.choose(use, name, *places)
    return ProjectClient(client, name, namespace)
