"""`holdfast compose down`, which removes a project and by default keeps its data."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.cli import confirmation
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("down")
@invocation.services_argument
@click.option("-v", "--volumes", is_flag=True, help="Also delete the volumes and the variables.")
@click.option("--remove-orphans", is_flag=True, help="Remove services that the files do not have.")
@click.option(
    "--rmi",
    "images",
    type=click.Choice(["local", "all"]),
    help="Discard the builds that have no `image` name, or all images, so that the next `up`"
    " builds or pulls them again.",
)
@invocation.timeout_flag
@confirmation.yes_flag
@targets.project_flags
def command(target: ClusterTarget, services: tuple[str, ...], **flags: Any) -> None:
    """Stop the services in reverse order of dependency, and delete their objects.

    With -v, it asks before it deletes the data of a project that `deploy` has made.
    """
    from holdfast.applications.commands.compose import teardown

    async def work(cluster: ApplicationClient) -> None:
        if project := await invocation.load_deployed(cluster):
            project.select(services, with_dependencies=False)  # Rejects unknown services.
        await teardown.take_down(cluster, project, services, teardown.DownOptions(**flags))

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)
