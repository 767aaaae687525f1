"""`holdfast compose wait`, which gives scripts the exit code of a container."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.model.reports import DockerState
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.service_selection import ServiceSelection
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer


@click.command("wait")
@click.argument(
    "wanted", metavar="SERVICE...", nargs=-1, required=True, shell_complete=completers.service_names
)
@click.option("--down-project", is_flag=True, help="Then take the whole project down.")
@targets.project_flags
def command(target: ClusterTarget, wanted: Sequence[str], *, down_project: bool) -> None:
    """Wait until the containers of services have exited, and exit with the code of the last."""
    from holdfast.applications.commands.compose import teardown

    async def work(cluster: ApplicationClient) -> None:
        code = await _wait(await service_selection.select(cluster, wanted))
        if down_project:
            options = teardown.DownOptions(volumes=False, remove_orphans=True, yes=False)
            await teardown.take_down(cluster, None, (), options)
        click.get_current_context().exit(code)

    use = ProjectUse.CHANGE if down_project else ProjectUse.VISIT
    invocation.run(target, invocation.project_name(), work, use)


async def _wait(selection: ServiceSelection) -> int:
    """Wait until the containers have exited, and return the last exit code.

    A container that is restarted has exited too. Replicas that have ended count if none runs.
    """
    from holdfast.applications.commands.compose import snapshots

    present = [each for each in selection.containers() if each.pod]
    running = [each for each in present if each.state is not DockerState.EXITED]
    if not (awaited := running or [each for each in present if each.number]):
        raise click.ClickException(f'no containers for project "{selection.cluster.name}"')
    code = 0
    async with snapshots.watching(selection.cluster) as watch:
        while True:
            snapshot = watch.snapshot
            for earlier in [*awaited]:
                live = earlier.as_in(snapshot.pods)
                last = live or earlier.as_in(watch.deleted_pods)
                if last and (ended := _exit_code(earlier, last)) is not None:
                    code = ended
                    click.echo(f'container "{earlier.name}" exited with status code {code}')
                    awaited.remove(earlier)
                elif live is None:
                    raise click.ClickException(f"{earlier.name} was removed without an exit code")
            if not awaited:
                return code
            await watch.next(snapshot)


def _exit_code(earlier: ProjectContainer, now: ProjectContainer) -> int | None:
    restarts = earlier.status.restartCount if earlier.status else 0
    if now.status is not None and now.status.restartCount > restarts:
        return now.status.lastState.terminated.exitCode
    return now.exit_code
