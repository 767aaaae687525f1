"""Stay attached to a new container until it exits, for `holdfast run` and `holdfast debug`.

With a terminal, the command attaches to the container's process. Without one, it follows the log
and attaches only standard input, so that output written before the attach is not lost.
"""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.rollout import status
from holdfast.cli import pods, waits
from holdfast.cli.commands import attach
from holdfast.cli.progress import StatusLine
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.client import Client

_FINISHED_PHASES = ("Succeeded", "Failed")
_STARTING_REASONS = ("", "ContainerCreating", "PodInitializing")


async def run_attached(client: Client, message: Any, namespace: str, opts: dict[str, Any]) -> int:
    """Create a pod, attach to it, and return its exit code. Raises ApiError.

    `message` is the Pod to create. `opts` holds the flags stdin, tty, rm and quiet.
    """
    pod = await client.create("pods", message, namespace)
    try:
        pod = await wait_for_pod(client, pod)
        return await attach_until_exit(client, pod, pod.spec.containers[0].name, opts)
    finally:
        if opts["rm"]:
            await _remove(client, pod, quiet=opts["quiet"])


async def _remove(client: Client, pod: Any, *, quiet: bool) -> None:
    with tolerating(Reason.NOT_FOUND):
        await client.delete("pods", pod.metadata.name, pod.metadata.namespace)
    if not quiet:
        click.echo(f'pod "{pod.metadata.name}" deleted', err=True)


async def wait_for_pod(client: Client, pod: Any) -> Any:
    """Wait until the pod runs or has finished, and return it.

    Raises ApiError if it cannot start.
    """
    name = pod.metadata.name
    async with StatusLine(f"waiting for pod {name}") as progress:
        async for current in waits.watch_object(client, "pods", name, pod.metadata.namespace):
            if current is None:
                raise ApiError(Reason.NOT_FOUND, f'pod "{name}" was deleted')
            if current.status.phase in (*_FINISHED_PHASES, "Running"):
                return current
            if problem := status.pod_problem(current):
                progress.text(f"pod {name}: {problem}")
                if not _may_still_start(current):
                    raise ApiError(Reason.BAD_REQUEST, f"pod {name}: {problem}")
    raise AssertionError("the watch never ends")


def _may_still_start(pod: Any) -> bool:
    """Return whether a pending pod may start without help.

    That is the case as long as no container reports a waiting reason, such as ErrImagePull. A
    pod with host ports does not wait for a node either, because their users rarely give them up.
    """
    if not pod.spec.nodeName and any(p.hostPort for c in pod.spec.containers for p in c.ports):
        return False
    return not any(status.state.waiting.reason for status in pod.status.containerStatuses)


async def wait_for_container(client: Client, pod: Any, container: str) -> Any:
    """Wait until a container runs or has exited, and return the pod.

    Raises ApiError if the container cannot start.
    """
    name = pod.metadata.name
    async with StatusLine(f"waiting for container {container}") as progress:
        async for current in waits.watch_object(client, "pods", name, pod.metadata.namespace):
            if current is None:
                raise ApiError(Reason.NOT_FOUND, f'pod "{name}" was deleted')
            state = pods.container_state(current, container)
            if state.HasField("running") or state.HasField("terminated"):
                return current
            if current.status.phase in _FINISHED_PHASES:
                raise ApiError(
                    Reason.BAD_REQUEST,
                    f'pod "{name}" has finished, so no container can start in it',
                )
            detail = state.waiting.message
            if state.waiting.reason not in _STARTING_REASONS:
                detail = f"{state.waiting.reason}: {detail}".rstrip(": ")
                raise ApiError(Reason.BAD_REQUEST, f'container "{container}": {detail}')
            if detail := detail or ("" if current.spec.nodeName else status.pod_problem(current)):
                progress.text(f"pod {name}: {detail}")
    raise AssertionError("the watch never ends")


async def attach_until_exit(client: Client, pod: Any, container: str, opts: dict[str, Any]) -> int:
    """Stay attached to a started container until it exits, and return its exit code.

    `opts` holds the flags stdin, tty and quiet. Raises ApiError.
    """
    is_running = pods.container_state(pod, container).HasField("running")
    if opts["tty"] and sys.stdin.isatty() and is_running:
        code = await attach.attach_to_container(client, pod, container, opts)
        return (
            code if pod.spec.restartPolicy == "Always" else await _exit_code(client, pod, container)
        )
    try:
        # If forwarding the input fails, stop following the log, which might never end.
        async with asyncio.TaskGroup() as group:
            input_task = (
                group.create_task(_forward_input(client, pod, container)) if opts["stdin"] else None
            )
            await _print_log(client, pod, container)
            if input_task is not None:
                input_task.cancel()
    except ExceptionGroup as error:
        raise error.exceptions[0] from None
    return await _exit_code(client, pod, container)


async def _forward_input(client: Client, pod: Any, container: str) -> None:
    """Forward standard input to the container. It is not an error if the container has exited."""
    from holdfast.api.rpc.v1 import sessions_pb2
    from holdfast.cli import streams, terminal

    meta = pod.metadata
    request = sessions_pb2.AttachRequest(
        namespace=meta.namespace,
        pod=meta.name,
        uid=meta.uid,
        container=container,
        stdin=True,
        silent=True,
    )
    input_frames = terminal.frames(stdin=True, resizes=False)
    with tolerating(Reason.BAD_REQUEST):
        async for _ in streams.attach(client, request, input_frames):
            pass


async def _print_log(client: Client, pod: Any, container: str) -> None:
    from holdfast.api.rpc.v1 import sessions_pb2
    from holdfast.cli import streams, terminal

    meta = pod.metadata
    request = sessions_pb2.LogsRequest(
        namespace=meta.namespace,
        pod=meta.name,
        uid=meta.uid,
        container=container,
        follow=True,
        separate=True,
    )
    stderr, stdout = terminal.ThreadedWriter(sys.stderr), terminal.ThreadedWriter(sys.stdout)
    async for frame in streams.log_frames(client, request):
        await (stderr if frame.channel == sessions_pb2.STDERR else stdout).write(frame.data)


async def _exit_code(client: Client, pod: Any, container: str) -> int:
    """Wait for a container's exit code and return it."""
    async for current in waits.watch_object(
        client, "pods", pod.metadata.name, pod.metadata.namespace
    ):
        if current is None:
            break
        for state in (
            pods.container_state(current, container),
            pods.container_state(current, container, last=True),
        ):
            if state.HasField("terminated"):
                if state.terminated.reason == "StartError":  # Its log is empty.
                    click.echo(escapes.printable(state.terminated.message), err=True)
                return int(state.terminated.exitCode)
        if current.status.phase in _FINISHED_PHASES:
            break
    raise ApiError(Reason.NOT_FOUND, f'pod "{pod.metadata.name}" ended without an exit code')
