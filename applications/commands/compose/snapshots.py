"""Read a project's workloads and pods once, or keep them up to date for a command that waits."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import owners
from holdfast.applications.model import names, ownership
from holdfast.applications.operations import containers, pod_states, services
from holdfast.applications.operations.client import follow_list
from holdfast.system.process.concurrency import in_background, wait_for_event
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer
    from holdfast.applications.operations.services import DeployedService

DELETED_PODS_MAX = 1000
"""How many deleted pods a `ProjectWatch` remembers."""
_RESOURCES = {
    "Pod": "pods",
    "ReplicaSet": "replicasets.apps",
    **{kind: names.RESOURCES[kind] for kind in names.WORKLOADS},
}


@dataclass(frozen=True)
class ProjectSnapshot:
    """What runs of a project. Its parts may be from slightly different moments."""

    name: str
    services: Sequence[DeployedService]
    pods: Sequence[Pod]
    replica_sets: Sequence[ReplicaSet] = ()
    """Only a `ProjectWatch` has them."""
    jobs: Sequence[Job] = ()
    """All with its labels, including those of one-off commands. Only a `ProjectWatch` has them."""

    @cached_property
    def containers(self) -> list[ProjectContainer]:
        """The containers, by service and number."""
        return containers.containers_in(self.name, self.services, self.pods)

    def pods_of(self, service: DeployedService) -> list[Pod]:
        """Return the pods of a service's workload."""
        return service.pods_among(self._pods_by_service.get(service.workload.service, ()))

    def replica_sets_of(self, service: DeployedService) -> Sequence[ReplicaSet]:
        """Return the ReplicaSets of a service's Deployment."""
        return self._replica_sets_by_owner.get(service.workload.message.metadata.uid, ())

    @cached_property
    def _pods_by_service(self) -> dict[str, list[Pod]]:
        return multimaps.grouped(self.pods, pod_states.service_of)

    @cached_property
    def _replica_sets_by_owner(self) -> dict[str, list[ReplicaSet]]:
        def owner_of(replica_set: ReplicaSet) -> str:
            owner = owners.controller_of(replica_set.metadata)
            return owner.uid if owner else ""

        return multimaps.grouped(self.replica_sets, owner_of)


async def read(application: ApplicationClient) -> ProjectSnapshot:
    """Return a project as it is now. Raises ApiError."""
    found = await asyncio.gather(services.list_all(application), services.list_pods(application))
    return ProjectSnapshot(application.name, *found)


class ProjectWatch:
    """A project whose snapshot follows its changes. Get one from `watching`."""

    def __init__(self, application: ApplicationClient) -> None:
        self._application = application
        self._listings: dict[str, list[Any]] = {}
        self._snapshot: ProjectSnapshot | None = None
        self._changed = asyncio.Event()
        self._error: Exception | None = None
        self.deleted_pods: deque[Pod] = deque(maxlen=DELETED_PODS_MAX)
        """Their last states, which have the exit codes of the containers that were stopped."""

    @property
    def snapshot(self) -> ProjectSnapshot:
        """The newest state. Raises ApiError if the watch has failed."""
        if self._error is not None:
            raise self._error
        if self._snapshot is None:
            application, listings = self._application, self._listings
            live = {
                key: message
                for kind in names.WORKLOADS
                for message in listings[kind]
                if ownership.is_own(
                    application.identity, key := (kind, message.metadata.name), message
                )
            }
            deployed = services.services_in(application, live)
            pods, replica_sets = listings["Pod"], listings["ReplicaSet"]
            self._snapshot = ProjectSnapshot(
                application.name, deployed, pods, replica_sets, listings["Job"]
            )
        return self._snapshot

    async def next(self, seen: ProjectSnapshot, timeout_s: float | None = None) -> ProjectSnapshot:
        """Return the snapshot once it is newer than `seen`, or after the timeout."""
        if self.snapshot is seen:
            await wait_for_event(self._changed, timeout_s)
        return self.snapshot

    async def follow(self, kind: str) -> None:
        """Keep the objects of one kind up to date, until it is cancelled or fails."""
        application = self._application
        listings = follow_list(
            application.client,
            _RESOURCES[kind],
            application.namespace,
            labels=application.selector,
            on_deleted=self.deleted_pods.append if kind == "Pod" else None,
        )
        try:
            async with contextlib.aclosing(listings):
                async for self._listings[kind] in listings:
                    self._notify()
        except Exception as error:  # Whoever reads the snapshot gets it.
            self._error = error
            self._notify()

    async def until_listed(self) -> None:
        """Return once there is a snapshot, or an error."""
        while len(self._listings) < len(_RESOURCES) and self._error is None:
            await self._changed.wait()

    def _notify(self) -> None:
        changed, self._changed, self._snapshot = self._changed, asyncio.Event(), None
        changed.set()


@contextlib.asynccontextmanager
async def watching(application: ApplicationClient) -> AsyncIterator[ProjectWatch]:
    """Yield a watch that has listed the project."""
    watch = ProjectWatch(application)
    async with contextlib.AsyncExitStack() as stack:
        for kind in _RESOURCES:
            await stack.enter_async_context(in_background(watch.follow(kind)))
        await watch.until_listed()
        yield watch
