"""`holdfast compose`: run a Docker Compose project on the cluster, with Compose's own flags."""

from __future__ import annotations

import importlib
from typing import Any

import click

from holdfast.applications.commands.projects import targets
from holdfast.cli import session
from holdfast.cli.progress import PLAIN

SUBCOMMANDS = {
    "attach": "attach",
    "build": "build",
    "config": "config",
    "convert": "convert",
    "cp": "cp",
    "create": "create",
    "down": "down",
    "events": "events",
    "exec": "exec",
    "images": "images",
    "kill": "kill",
    "logs": "logs",
    "ls": "ls",
    "port": "port",
    "ps": "ps",
    "pull": "pull",
    "push": "push",
    "restart": "lifecycle:restart",
    "rm": "rm",
    "run": "run",
    "scale": "scale",
    "start": "lifecycle:start",
    "stats": "stats",
    "stop": "lifecycle:stop",
    "top": "top",
    "up": "up",
    "version": "version",
    "volumes": "volumes",
    "wait": "wait",
    "watch": "watch",
}
"""Each command's module in `subcommands`. It exports `command`, or the name after a colon."""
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


class _ComposeGroup(click.Group):
    """Imports only the command that runs."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        return sorted(SUBCOMMANDS)

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:  # noqa: ARG002
        if name not in SUBCOMMANDS:
            return None
        path, _, attribute = SUBCOMMANDS[name].partition(":")
        module = importlib.import_module(f"{__package__}.subcommands.{path}")
        subcommand: click.Command = getattr(module, attribute or "command")
        return subcommand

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


@click.group("compose", cls=_ComposeGroup)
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
