"""Run a command in a new pod of a deployed service, for `compose run` and `app run`."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.features.applications import names, objects, one_off
from holdfast.api.features.applications.compiler.context import escape
from holdfast.api.messages import remove_where
from holdfast.cli import session
from holdfast.cli.input import generators
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.compiler.facts import ServiceWorkload

no_tty = click.option(
    "-T", "--no-tty", is_flag=True, help="Allocate no TTY, although the input is a terminal."
)


class OneOffOptions(NamedTuple):
    """The flags of `run`."""

    env: Sequence[str]
    no_tty: bool
    rm: bool = True
    entrypoint: Sequence[str] = ()


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags `env` and `no_tty` of `OneOffOptions`."""
    text = "Variable to set for this command, as KEY=VALUE. May be repeated."
    return no_tty(click.option("-e", "--env", multiple=True, help=text)(function))


def announce(target: ClusterTarget, namespace: str, subject: str) -> None:
    """Name the target on a terminal. In a script, standard error belongs to the program."""
    if sys.stderr.isatty():
        session.announce(target, namespace, subject)


def attachment(*, no_tty: bool) -> dict[str, bool]:
    """Return how to attach. As in Compose, input is always passed on, and a terminal gets a TTY."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    return {"stdin": True, "tty": is_terminal and not no_tty, "quiet": True}


async def run(
    application: ApplicationClient,
    workload: ServiceWorkload,
    container_name: str,
    command: Sequence[str],
    options: OneOffOptions,
) -> int:
    """Run a command with a workload's image, variables and volumes, and return its exit code."""
    from holdfast.cli import interactive

    name = workload.metadata.name
    is_exclusive = isinstance(workload, Deployment) and workload.spec.strategy.type == "Recreate"
    runs_service = not (command or options.entrypoint)
    if is_exclusive and runs_service and objects.claims_of(objects.tree_of(workload)):
        raise click.UsageError(f"name a command: a second {name} must not run on the same volume")
    template = one_off.template_for(workload, command, container_name)
    pod = Pod(metadata=template.metadata, spec=template.spec)
    pod.metadata.generateName = names.object_name(name, "run") + "-"
    attached = attachment(no_tty=options.no_tty) | {"rm": options.rm}
    (container,) = pod.spec.containers
    container.stdin, container.stdinOnce, container.tty = True, True, attached["tty"]
    if options.entrypoint:
        container.command[:] = map(escape, (*options.entrypoint, *command))
        del container.args[:]
    given = generators.parse_pairs(options.env, "--env")
    remove_where(container.env, lambda entry: entry.name in given)
    for variable, value in given.items():
        container.env.add(name=variable, value=escape(value))
    return await interactive.run_attached(application.client, pod, application.namespace, attached)
