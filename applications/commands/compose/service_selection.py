"""Choose the services and the containers on which a command of `holdfast compose` acts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.messages import copy_of
from holdfast.applications.commands.compose import invocation
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer
    from holdfast.applications.operations.services import DeployedService

index_flag = click.option(
    "--index",
    type=click.IntRange(min=0),
    default=0,
    help="Number of the container, if the service has several.",
)


class ServiceSelection(NamedTuple):
    """What a project has, and the part of it that a command means."""

    cluster: ApplicationClient
    snapshot: ProjectSnapshot
    chosen: Sequence[DeployedService]

    @property
    def deployed(self) -> Sequence[DeployedService]:
        """All of the project's services."""
        return self.snapshot.services

    @property
    def pods(self) -> Sequence[Pod]:
        """All of the project's pods."""
        return self.snapshot.pods

    def containers(self, *among: DeployedService) -> list[ProjectContainer]:
        """Return the containers of some services, or of the chosen ones, with those of `run`."""
        wanted = {each.name for each in among or self.chosen}
        return [each for each in self.snapshot.containers if each.service in wanted]

    def replicas(self, service: DeployedService) -> list[ProjectContainer]:
        """Return the containers of a service, without those of `run`."""
        return [each for each in self.containers(service) if each.number]

    def running(self) -> list[ProjectContainer]:
        """Return the chosen services' containers that run."""
        from holdfast.applications.model.reports import DockerState

        return [each for each in self.containers() if each.state is DockerState.RUNNING]

    def find_running(self, service: str, index: int) -> list[ProjectContainer]:
        """Return those of `running` that --index means. An error calls their service `service`."""
        if found := [each for each in self.running() if index in (0, each.number)]:
            return found
        number, namespace = f" container #{index}" if index else "", self.cluster.namespace
        raise click.ClickException(
            f'service "{service}" is not running{number} in the namespace "{namespace}"'
        )


async def select(
    cluster: ApplicationClient, wanted: Sequence[str], *, may_be_new: bool = False
) -> ServiceSelection:
    """Choose those of the named services that are deployed, or all. Raises ApiError.

    With `may_be_new`, the caller rejects the names that the files do not have.
    """
    from holdfast.applications.commands.compose import snapshots

    snapshot = await snapshots.read(cluster)
    deployed = snapshot.services
    chosen = await invocation.select(cluster, deployed, wanted) if wanted else deployed
    known = {names.label_value(each.name) for each in chosen}
    if wanted and not may_be_new and invocation.name_without_files():  # No file has been asked.
        for name in (each for each in wanted if names.label_value(each) not in known):
            raise click.ClickException(f"no such service: {name}")
    return ServiceSelection(cluster, snapshot, chosen)


async def select_active(cluster: ApplicationClient, wanted: Sequence[str]) -> ServiceSelection:
    """Like `select`, but without names it spares the orphans and the inactive profiles."""
    selection = await select(cluster, wanted)
    if wanted or (project := await invocation.load_deployed(cluster)) is None:
        return selection
    active = set(map(names.label_value, project.select(with_dependencies=False)))
    chosen = [each for each in selection.deployed if names.label_value(each.name) in active]
    return selection._replace(chosen=chosen)


async def find_running(
    cluster: ApplicationClient, service: str, index: int = 0
) -> list[ProjectContainer]:
    """Return the running containers of a service, those of `run` last, or only number `index`."""
    return (await select(cluster, [service])).find_running(service, index)


def pod_of(container: ProjectContainer) -> Pod:
    """Return the pod of a container that has one, for a request to the API server."""
    assert container.pod is not None
    pod = copy_of(container.pod)
    pod.metadata.uid = pod.metadata.uid.partition("/")[0]  # See `shared_pods.split`.
    return pod
