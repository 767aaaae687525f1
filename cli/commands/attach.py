"""`holdfast attach`: connect the terminal to the main process of a running container."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import completers, pods, session, shared_flags
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

PROMPT = "If you don't see a command prompt, try pressing enter."


@click.command("attach")
@click.argument("word", metavar="(POD | TYPE/NAME)", shell_complete=completers.names_of("pods"))
@session.flags
@shared_flags.container
@click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", is_flag=True, help="Treat standard input as a TTY.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the container.")
def command(target: ClusterTarget, word: str, container: str, **opts: Any) -> None:
    """Attach to the main process of a container in POD or deployment/NAME.

    -i needs a container with `stdin: true`, and -t one with `tty: true`. The command exits with the
    container's exit code. If the connection ends first, the container keeps running.
    """

    async def work(client: Client) -> int:
        pod = await pods.resolve_pod(client, word, target.namespace)
        name = pods.resolve_container(pod, container, quiet=opts["quiet"])
        return await attach_to_container(client, pod, name, opts)

    sys.exit(session.run(target, work))


async def attach_to_container(client: Client, pod: Any, name: str, opts: dict[str, Any]) -> int:
    """Attach to a container and return its exit code. Raises ApiError.

    `opts` holds the flags stdin, tty and quiet.
    """
    from holdfast.api.rpc.v1 import sessions_pb2
    from holdfast.cli import streams, terminal

    spec = next(c for c in pods.all_containers(pod) if c.name == name)
    stdin, tty = opts["stdin"], opts["tty"]
    if not opts["quiet"]:
        if stdin and not spec.stdin:
            click.echo(f"container {name} takes no input: it was created without stdin", err=True)
        if tty and not spec.tty:
            click.echo(f"Unable to use a TTY - container {name} did not allocate one", err=True)
        elif tty and not sys.stdin.isatty():
            click.echo("Unable to use a TTY - input is not a terminal", err=True)
    stdin, tty = stdin and spec.stdin, tty and spec.tty and sys.stdin.isatty()
    if tty and stdin and not opts["quiet"]:
        click.echo(PROMPT, err=True)
    request = sessions_pb2.AttachRequest(
        namespace=pod.metadata.namespace,
        pod=pod.metadata.name,
        uid=pod.metadata.uid,
        container=name,
        stdin=stdin,
        size=terminal.size() if tty else None,
    )
    input_frames = terminal.frames(stdin=stdin, resizes=tty)
    return await terminal.relay_output(
        streams.attach(client, request, input_frames), stdin=stdin, tty=tty
    )
