"""The flags that say how `compose up`, `create` and `run` build and replace services."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.images import builds
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.replica_counts import parse_counts
from holdfast.applications.commands.releases import bind_flags, release_flags
from holdfast.cli import confirmation
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.launch import UpOptions
    from holdfast.applications.commands.releases import startup
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.operations.client import ApplicationClient

quiet_build = click.option(
    "--quiet-build", is_flag=True, help="Show the builder's output only if it fails."
)
pull = click.option(
    "--pull",
    type=click.Choice(["policy", "always", "missing", "never", "build"]),
    default="policy",
    help="When to pull the images. Defaults to each service's `pull_policy`.",
)
quiet_pull = click.option("--quiet-pull", is_flag=True, hidden=True, expose_value=False)
"""It asks for what happens anyway: the nodes pull, and report no progress."""
remove_orphans = click.option(
    "--remove-orphans", is_flag=True, help="Remove services that the files do not have."
)
_OPTIONS = (
    click.option("--build", is_flag=True, help="Build the images even if the services have one."),
    click.option("--no-build", is_flag=True, help="Build no images."),
    click.option(
        "--builder",
        type=click.Choice(builds.BUILDERS),
        help="Program that builds images. Defaults to the first one that is installed.",
    ),
    quiet_build,
    pull,
    quiet_pull,
    click.option(
        "--force-recreate", is_flag=True, help="Replace the containers even if nothing has changed."
    ),
    click.option("--no-recreate", is_flag=True, help="Apply no changes to services that exist."),
    click.option(
        "--scale",
        multiple=True,
        metavar="SERVICE=NUMBER",
        callback=parse_counts,
        shell_complete=completers.services_with("="),
        help="Number of containers, instead of the file's. May be repeated.",
    ),
    remove_orphans,
    click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing."),
    confirmation.yes_flag,
    bind_flags.mode,
    bind_flags.nodes,
    release_flags.description,
)


class UpRequest(NamedTuple):
    """The arguments of `launch.release`, after the cluster."""

    project: ComposeProject
    selected: Sequence[str]
    building: startup.ProjectBuildOptions
    options: UpOptions


@dataclass(frozen=True, slots=True)
class UpFlags:
    """The values of `options`, and of the flags that only `up` has."""

    build: bool = False
    no_build: bool = False
    builder: str | None = None
    quiet_build: bool = False
    pull: str = "policy"
    force_recreate: bool = False
    no_recreate: bool = False
    scale: Mapping[str, int] = field(default_factory=dict)
    remove_orphans: bool = False
    dry_run: bool = False
    yes: bool = False
    bind_mounts: str = "auto"
    bind_nodes: Sequence[str] = ()
    allow_detach: bool = False
    allow_host_removal: bool = False
    force_conflicts: bool = False
    no_deps: bool = False
    no_start: bool = False
    always_recreate_deps: bool = False
    renew_anon_volumes: bool = False
    timeout_s: float = 300.0
    grace_s: int | None = None

    @classmethod
    def of(cls, given: Mapping[str, Any]) -> UpFlags:
        """Pick the flags from a command's parameters. Raises UsageError if two conflict."""
        check_exclusive(given, "build", "no_build")
        check_exclusive(
            given, "no_recreate", "force_recreate", "always_recreate_deps", "renew_anon_volumes"
        )
        flags = cls(**{each.name: given[each.name] for each in fields(cls) if each.name in given})
        return replace(flags, dry_run=flags.dry_run or invocation.group_flag("dry_run"))

    async def request(
        self, cluster: ApplicationClient, target: ClusterTarget, services: Sequence[str]
    ) -> UpRequest:
        """Read the project, and apply the flags to the named services, or to all."""
        from holdfast.applications.commands.compose.launch import UpOptions
        from holdfast.applications.commands.projects import known_values
        from holdfast.applications.commands.releases import startup

        files, warn = LocalFiles(), WarningPrinter().warn
        loading = targets.load_options()
        project = await known_values.load_for_release(
            cluster, loading, files, warn, is_deploy=False
        )
        selected = startup.select(project, services, with_dependencies=not self.no_deps)
        for name in sorted(self.scale.keys() & project.services.keys() - {*selected}):
            raise click.UsageError(f"--scale: {name} is not among the services to start")
        named = [*(services or selected)]
        recreated = named if self.force_recreate else []
        if self.always_recreate_deps:
            dependencies = (project.services[name].get("depends_on", ()) for name in selected)
            recreated = sorted({*recreated, *(set().union(*dependencies) & {*selected})})
        building = startup.ProjectBuildOptions(
            self.build,
            self.no_build,
            self.builder,
            self.bind_mounts,
            self.bind_nodes,
            pull="" if self.pull == "policy" else self.pull,
            private_files=[*files.env_files(), *target.files],
            is_quiet=self.quiet_build,
        )
        options = UpOptions(
            timeout_s=self.timeout_s or None,
            remove_orphans=self.remove_orphans,
            allow_detach=self.allow_detach,
            allow_host_removal=self.allow_host_removal,
            force_conflicts=self.force_conflicts,
            recreated=recreated,
            no_recreate=self.no_recreate,
            renewed=named if self.renew_anon_volumes else (),
            yes=self.yes,
            scale=self.scale,
            grace_s=self.grace_s,
            no_start=self.no_start,
            dry_run=self.dry_run,
        )
        return UpRequest(project, selected, building, options)


def options(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags that both commands have."""
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def check_exclusive(given: Mapping[str, Any], first: str, *others: str) -> None:
    """Raise UsageError if the parameter `first` is set together with one of the others."""
    for other in (each for each in others if given.get(first) and given.get(each)):
        flags = " and ".join(f"--{name.replace('_', '-')}" for name in (first, other))
        raise click.UsageError(f"{flags} cannot be used together")
