"""`holdfast logs`: print or follow the logs of one or more containers."""

from __future__ import annotations

import asyncio
import sys
from datetime import datetime
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import completers, session, shared_flags
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import sessions_pb2

STREAMS_MAX = 20
"""The default of --max-log-requests."""
SELECTOR_TAIL = 10
"""The default of --tail when a selector is given, as in kubectl."""


@click.command("logs", cls=ExtensibleCommand)
@click.argument(
    "word",
    metavar="[POD | TYPE/NAME]",
    required=False,
    default="",
    shell_complete=completers.names_of("pods"),
)
@click.argument("container_word", metavar="[CONTAINER]", required=False, default="")
@session.flags
@shared_flags.container
@click.option("-f", "--follow", is_flag=True, help="Stream new log lines as they are written.")
@click.option(
    "-p", "--previous", is_flag=True, help="Print the logs of the container's previous instance."
)
@duration_option("--since", help="Print only logs newer than a duration, such as 10s, 5m or 2h.")
@click.option(
    "--since-time", help="Print only logs after an RFC 3339 time, such as 2026-11-21T13:05:00Z."
)
@click.option(
    "--tail",
    type=int,
    help="Number of recent lines to print, or -1 for all. Defaults to all, or to 10 with a"
    " selector outside a search.",
)
@click.option("--timestamps", is_flag=True, help="Include a timestamp on each line.")
@click.option("--limit-bytes", type=click.IntRange(min=1), help="Print at most this many bytes.")
@click.option(
    "-l",
    "--selector",
    default="",
    help="Print the logs of the pods that match this label selector.",
)
@click.option(
    "--all-containers",
    is_flag=True,
    help="Print the logs of all containers, including init containers.",
)
@click.option(
    "--max-log-requests",
    type=click.IntRange(min=1),
    default=STREAMS_MAX,
    help=f"Maximum number of logs to follow concurrently. Defaults to {STREAMS_MAX}.",
)
@click.option("--prefix", is_flag=True, help="Prefix each line with the pod and container name.")
def command(target: ClusterTarget, word: str, container_word: str, **opts: Any) -> None:
    """Print the logs of a container in POD, in deployment/NAME, or in the pods of -l SELECTOR.

    CONTAINER is the name of the container, the same as -c.
    """
    require_one_source(word, opts["selector"])
    if opts["tail"] is None and opts["selector"]:
        opts["tail"] = SELECTOR_TAIL
    normalize_options(container_word, opts)
    session.run(target, lambda client: _show(client, target, word, opts))


def require_one_source(word: str, selector: str) -> None:
    """Raise click.UsageError unless there is either a name or a selector."""
    if bool(word) == bool(selector):
        raise click.UsageError("name a pod (or deployment/NAME) or give -l SELECTOR")


def normalize_options(container_word: str, opts: dict[str, Any]) -> None:
    """Replace the container, start time and tail with the values to use. Raises UsageError."""
    if opts["all_containers"] and (opts["container"] or container_word):
        raise click.UsageError("--all-containers and -c cannot be used together")
    if opts["since"] and opts["since_time"]:
        raise click.UsageError("--since and --since-time cannot be used together")
    opts["since_time"] = _parse_time(opts["since_time"]) if opts["since_time"] else None
    opts["container"] = opts["container"] or container_word
    if opts["tail"] is not None and opts["tail"] < 0:
        opts["tail"] = None


async def _show(
    client: Client, target: ClusterTarget, pod_argument: str, opts: dict[str, Any]
) -> None:
    if opts["selector"]:
        listing = await client.list("pods", target.namespace, labels=opts["selector"])
        selected_pods = listing.objects
        if not selected_pods:
            click.echo(f"No resources found in {target.namespace} namespace.", err=True)
    else:
        selected_pods = [await _resolve_pod(client, pod_argument, target)]
    pod_containers = [(pod, name) for pod in selected_pods for name in _containers(pod, opts)]
    max_requests = opts["max_log_requests"]
    if opts["follow"] and len(pod_containers) > max_requests:
        message = (
            f"{len(pod_containers)} logs match, but at most {max_requests} can be followed: see "
            "--max-log-requests"
        )
        raise ApiError(Reason.BAD_REQUEST, message)
    if len(pod_containers) == 1 and not opts["selector"]:
        await _print_log(client, *pod_containers[0], opts)
        return
    errors = ErrorCollector()

    async def print_one_of_several(pod: Any, name: str) -> None:
        """Print one of several logs.

        Errors do not stop the others, and deleted pods are skipped.
        """
        try:
            await _print_log(client, pod, name, opts)
        except ApiError as error:
            # Continue even after Unavailable, which may affect only this pod's node.
            if error.reason is not Reason.NOT_FOUND or not opts["selector"]:
                print_error(f"pod/{pod.metadata.name}/{name}: {error.message}")
                errors.count += 1

    if opts["follow"]:
        await asyncio.gather(*(print_one_of_several(pod, name) for pod, name in pod_containers))
    else:
        for pod, name in pod_containers:
            await print_one_of_several(pod, name)
    errors.exit_if_failed()


async def _resolve_pod(client: Client, word: str, target: ClusterTarget) -> Any:
    """Return the pod that `word` names. If there is none, the error points to --search."""
    from holdfast.cli import pods

    try:
        return await pods.resolve_pod(client, word, target.namespace)
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise
        hint = "to read the logs of deleted pods, add --search"
        raise ApiError(error.reason, f"{error.message}; {hint}") from None


def _parse_time(text: str) -> float:
    """Parse an RFC 3339 time into Unix seconds."""
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        parsed = None
    if parsed is None or parsed.tzinfo is None:
        raise click.UsageError(f'--since-time: "{text}" is not a time such as 2026-11-21T13:05:00Z')
    return parsed.timestamp()


def _containers(pod: Any, opts: dict[str, Any]) -> list[str]:
    from holdfast.cli import pods

    if opts["all_containers"]:
        return [c.name for c in pods.all_containers(pod)]
    return [pods.resolve_container(pod, opts["container"])]


def _request(pod: Any, container: str, opts: dict[str, Any]) -> sessions_pb2.LogsRequest:
    from holdfast.api.rpc.v1 import sessions_pb2

    return sessions_pb2.LogsRequest(
        namespace=pod.metadata.namespace,
        pod=pod.metadata.name,
        container=container,
        follow=opts["follow"],
        previous=opts["previous"],
        timestamps=opts["timestamps"],
        tail_lines=opts["tail"],
        since_s=max(1, round(float(opts["since"]))) if opts["since"] else None,
        since_time=opts["since_time"],
        limit_bytes=opts["limit_bytes"],
    )


async def _print_log(client: Client, pod: Any, container: str, opts: dict[str, Any]) -> None:
    """Print one log as it arrives, or line by line with --prefix."""
    from holdfast.cli import streams, terminal

    output = terminal.LogWriter(sys.stdout)
    prefix = f"[pod/{pod.metadata.name}/{container}] ".encode() if opts["prefix"] else b""
    rest = b""
    async for data in streams.logs(client, _request(pod, container, opts)):
        if not prefix:
            await output.write(data)
            continue
        *lines, rest = (rest + data).split(b"\n")
        if lines:
            await output.write(b"".join(prefix + line + b"\n" for line in lines))
    if rest:
        await output.write(prefix + rest + b"\n")
