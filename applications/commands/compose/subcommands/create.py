"""`holdfast compose create`, which is `up` without starting the services."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.compose import invocation, up_flags
from holdfast.applications.commands.compose.up_flags import UpFlags
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.project_targets import ProjectUse

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.session import ClusterTarget


@click.command("create")
@invocation.services_argument
@up_flags.options
@targets.releasing_project_flags
def command(target: ClusterTarget, services: Sequence[str], **given: Any) -> None:
    """Create the services for a later `start`. Those that run are updated, and keep running."""
    from holdfast.applications.commands.compose import launch

    flags = UpFlags.of(given | {"no_start": True})

    async def work(cluster: ApplicationClient) -> None:
        await launch.create_and_start(cluster, *await flags.request(cluster, target, services))

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)
