"""`holdfast compose`: run a Docker Compose project on the cluster, with Compose's own flags."""

from __future__ import annotations

from typing import Any

import click

from holdfast.applications.commands.projects import targets
from holdfast.cli import session
from holdfast.cli.extensions import CommandTable
from holdfast.cli.lazy_group import LazyGroup
from holdfast.cli.progress import PLAIN

SUBCOMMANDS: CommandTable = {
    "attach": (
        "attach",
        "Attach to the main process of a running container, and exit with its exit code.",
    ),
    "build": (
        "build",
        "Build the services for the cluster's nodes, and store the images for the next `up`.",
    ),
    "config": (
        "config",
        "Print the project as it is read: merged, with variables replaced, and in long form.",
    ),
    "convert": ("convert", "Print the project as Kubernetes objects."),
    "cp": ("cp", "Copy files out of a service's first container, or into all of its containers."),
    "create": ("create", "Create the services for a later `start`."),
    "down": ("down", "Stop the services in reverse order of dependency, and delete their objects."),
    "events": (
        "events",
        "Follow the creations, starts, exits and removals of containers until you press Ctrl-C.",
    ),
    "exec": (
        "exec",
        "Execute a command in a running container of SERVICE, and exit with its exit code.",
    ),
    "images": ("images", "List the images of the project's containers."),
    "kill": ("kill", "Send a signal to containers."),
    "logs": ("logs", "Print the logs of the project's containers, in order of time."),
    "ls": (
        "ls",
        "List the running projects of all namespaces that you may read, or of the one in -n.",
    ),
    "port": ("port", "Print the address at which a container's port is published on its node."),
    "ps": ("ps", "List the project's containers."),
    "pull": ("pull", "Have the nodes pull the services' images."),
    "push": ("push", "Push the last build of each service to the registry that its `image` names."),
    "restart": ("lifecycle:restart", "Restart the containers of services, and start stopped ones."),
    "rm": ("rm", "Remove stopped services, so that only `up` starts them again."),
    "run": (
        "run",
        "Run a command in a new pod of SERVICE, after starting the services that it depends on.",
    ),
    "scale": (
        "scale",
        "Set the number of containers of services, as in `compose scale web=3 worker=2`.",
    ),
    "start": (
        "lifecycle:start",
        "Start services that have been stopped or created, with those that they depend on.",
    ),
    "stats": (
        "stats",
        "Show the CPU, memory and network usage of containers, which nodes measure every 10 s.",
    ),
    "stop": ("lifecycle:stop", "Stop services, each before those that it depends on."),
    "top": ("top", "List the processes of running containers, which must have `sh` and `head`."),
    "up": ("up", "Create or update the services, and follow their logs until Ctrl-C stops them."),
    "version": ("version", "Print the version of this program."),
    "volumes": (
        "volumes",
        "List the project's claims, or those that services mount, with their storage classes.",
    ),
    "wait": (
        "wait",
        "Wait until the containers of services have exited, and exit with the code of the last.",
    ),
    "watch": (
        "watch",
        "Start the services, and sync, restart or rebuild them when your files change.",
    ),
}
"""The commands, whose modules are in `subcommands`."""
ALTERNATIVES = {
    "alpha": "use `holdfast deps` for the graph of the dependencies",
    "bridge": "`holdfast compose convert` prints the project as Kubernetes objects",
    "commit": "describe the change in a Dockerfile, and use `holdfast compose build`",
    "export": "`holdfast compose cp SERVICE:PATH -` writes a container's files as a tar archive",
    "pause": "use `holdfast compose stop`, because a frozen container would fail its health checks",
    "publish": "keep the files in Git, and share the images with `holdfast compose push`",
    "unpause": "use `holdfast compose start` after `holdfast compose stop`",
}
"""What to do instead of each of Compose's other commands."""
_READING = {"config", "convert", "events", "images", "logs", "ls", "port", "ps", "stats", "top"}
_HONORED_BY = {
    "dry_run": {*_READING, "create", "up", "version", "volumes"},
    "all_resources": {"config"},
}
"""The commands that honor a flag of the group, which the others refuse."""
_FLAG_ERRORS = {
    "dry_run": "`compose {}` has no --dry-run: `holdfast deploy --dry-run` shows what would change",
    "all_resources": "`compose {}` has no --all-resources: only what a service uses is created",
}


class _ComposeGroup(LazyGroup):
    """Names an alternative to each of Compose's commands that Holdfast lacks."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] in ALTERNATIVES and not ctx.resilient_parsing:
            raise click.ClickException(f"there is no `compose {args[0]}`: {ALTERNATIVES[args[0]]}")
        return super().resolve_command(ctx, args)


def _print_version(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        from holdfast.applications.commands.compose.subcommands import version

        context.invoke(version.command)
        context.exit()


@click.group("compose", cls=_ComposeGroup, package=f"{__package__}.subcommands", table=SUBCOMMANDS)
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    type=click.Path(allow_dash=True),
    help="Compose file, or - for standard input. Repeat it to override earlier files.",
)
@click.option("-p", "--project-name", default="", help="Project name. Defaults to the directory's.")
@click.option(
    "--project-directory",
    default="",
    type=click.Path(),
    help="Base of relative paths. Defaults to the directory of the first file.",
)
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    type=click.Path(),
    help="File of variables to read instead of .env. May be repeated.",
)
@click.option("--profile", "profiles", multiple=True, help="Profile to enable. May be repeated.")
@click.option(
    "--ansi",
    type=click.Choice(["auto", "always", "never"]),
    default="auto",
    envvar="COMPOSE_ANSI",
    help="When to use colors. With never, there is no status line either.",
)
@click.option("--no-ansi", is_flag=True, hidden=True)
@click.option("--compatibility", is_flag=True, hidden=True)
@click.option(
    "--progress",
    type=click.Choice(["auto", "tty", "plain", "json", "quiet"]),
    envvar="COMPOSE_PROGRESS",
    help="Form of the progress lines. Only auto and tty add a status line.",
)
@click.option(
    "--parallel",
    type=click.IntRange(min=-1),
    default=-1,
    envvar="COMPOSE_PARALLEL_LIMIT",
    help="The most images to build, pull or push at a time, or -1 for no limit.",
)
@click.option("--dry-run", is_flag=True, help="Print the plan of up or create, and change nothing.")
@click.option("--all-resources", is_flag=True, help="In config, include what no service uses.")
@click.option(
    "-v",
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Print the version.",
)
@targets.option
@session.options
@click.pass_context
def command(context: click.Context, /, ansi: str, progress: str | None, **options: Any) -> None:
    """Run a Docker Compose project on the cluster.

    A new project runs in a namespace of its own name, unless you pass -n. A deployed one is
    looked for in the namespace of your kubeconfig.
    """
    for flag, commands in _HONORED_BY.items():
        if options[flag] and context.invoked_subcommand not in commands:
            raise click.UsageError(_FLAG_ERRORS[flag].format(context.invoked_subcommand))
    if options["compatibility"]:
        session.warn("--compatibility is not needed: `deploy` keys apply, and names keep hyphens")
    ansi = "never" if options["no_ansi"] else ansi
    context.color = {"always": True, "never": False}.get(ansi)
    context.meta[PLAIN] = ansi == "never" or progress in ("plain", "json", "quiet")
