"""Run a command in a new pod of a deployed service, for `compose run` and `app run`."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import session
from holdfast.cli.input import generators
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.features.compose.context import Tree

no_tty = click.option(
    "-T", "--no-tty", is_flag=True, help="Allocate no TTY, although the input is a terminal."
)


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags that `run` reads, except `rm` and `entrypoint`."""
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
    client: Client,
    namespace: str,
    workload: Tree,
    command: Sequence[str],
    opts: dict[str, Any],
    container_name: str = "",
) -> int:
    """Run a command with a workload's image, variables and volumes, and return its exit code."""
    from holdfast.api import codec
    from holdfast.api.features.compose import containers, names, one_off, short_forms
    from holdfast.api.features.compose.errors import located
    from holdfast.api.features.releases import objects
    from holdfast.cli import interactive

    is_exclusive = workload["spec"].get("strategy", {}).get("type") == "Recreate"
    if is_exclusive and objects.claims_of(workload) and not (command or opts.get("entrypoint")):
        name = workload["metadata"]["name"]
        raise click.UsageError(f"name a command: a second {name} must not run on the same volume")
    template = one_off.template_for(workload, command, container_name)
    attached = attachment(no_tty=opts["no_tty"]) | {"rm": opts["rm"]}
    (container,) = template["spec"]["containers"]
    container |= {"stdin": True, "stdinOnce": True, "tty": attached["tty"]}
    if opts.get("entrypoint"):
        with located("--entrypoint"):
            words = [*short_forms.command(opts["entrypoint"]), *command]
        container |= {"command": [containers.escape(word) for word in words], "args": []}
    given = generators.parse_pairs(opts["env"], "--env")
    container["env"] = [
        *(entry for entry in container.get("env", ()) if entry["name"] not in given),
        *({"name": name, "value": containers.escape(value)} for name, value in given.items()),
    ]
    template["metadata"]["generateName"] = (
        names.object_name(workload["metadata"]["name"], "run") + "-"
    )
    _, pod = codec.decode_object({"apiVersion": "v1", "kind": "Pod", **template})
    return await interactive.run_attached(client, pod, namespace, attached)
