"""`holdfast cp`: copy files to and from a container by running `tar` in it."""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
import socket
import tarfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, cast

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import pods, session, shared_flags
from holdfast.cli.cp import archives, file_specs
from holdfast.cli.cp.file_specs import FileSpec
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import sessions_pb2

READ_BYTES = 64 << 10
"""The most that a frame may hold."""
BUFFER_BYTES = 256 << 10
"""How much the thread of the local archive reads or writes at once."""
STDERR_BYTES_MAX = 4 << 10
"""How much of tar's standard error is kept."""
NOT_FOUND = 127
"""The exit code with which a shell reports that a command does not exist."""


@click.command("cp")
@click.argument("source", metavar="[[NAMESPACE/]POD:]SOURCE")
@click.argument("destination", metavar="[[NAMESPACE/]POD:]DESTINATION")
@session.flags
@shared_flags.container
@click.option(
    "--no-preserve",
    is_flag=True,
    help="Do not preserve the ownership and permissions of files copied into the container.",
)
def command(
    target: ClusterTarget, source: str, destination: str, container: str, no_preserve: bool
) -> None:
    """Copy the file or directory SOURCE to DESTINATION. Exactly one of them must be in a pod.

    For example, `cp FILE POD:FILE` or `cp NAMESPACE/POD:FILE FILE`. The container must have `tar`.
    SOURCE/. stands for the contents of a directory.
    """
    source_spec, destination_spec = file_specs.parse(source), file_specs.parse(destination)
    if bool(source_spec.pod) is bool(destination_spec.pod):
        raise click.UsageError(
            "one of the two must be in a pod, as POD:FILE, and one on this machine"
        )

    async def work(client: Client) -> None:
        remote = source_spec if source_spec.pod else destination_spec
        pod = await client.get("pods", remote.pod, remote.namespace or target.namespace)
        runner = ContainerCommandRunner(client, pod, pods.resolve_container(pod, container))
        await copy(runner, source_spec, destination_spec, preserve=not no_preserve)

    session.run(target, work)


async def copy(
    runner: ContainerCommandRunner, source: FileSpec, destination: FileSpec, *, preserve: bool
) -> None:
    """Copy files out of a container if `source` is in it, or else into it. Raises ApiError."""
    if source.pod:
        await _download(runner, source, Path(destination.path))
    else:
        await _upload(runner, source.path, destination, preserve=preserve)


class ContainerCommandRunner:
    """Runs commands in one container."""

    def __init__(
        self,
        client: Client,
        pod: Any,
        container: str,
        overrides: sessions_pb2.ExecOverrides | None = None,
    ) -> None:
        self._overrides = overrides
        self._client = client
        self._pod = pod
        self._container = container

    async def run(
        self,
        *arguments: str,
        read: Callable[[], Awaitable[bytes]] | None = None,
        write: Callable[[bytes], Awaitable[None]] | None = None,
    ) -> tuple[int, str]:
        """Run a command and return its exit code and standard error. Raises ApiError.

        The command's input comes from `read`, which returns b"" at its end, and its output goes to
        `write`.
        """
        from holdfast.api.rpc.v1 import sessions_pb2
        from holdfast.cli import streams

        meta = self._pod.metadata
        request = sessions_pb2.ExecRequest(
            namespace=meta.namespace,
            pod=meta.name,
            uid=meta.uid,
            container=self._container,
            command=arguments,
            stdin=read is not None,
            overrides=self._overrides,
        )
        stderr = b""
        try:
            async for frame in streams.execute(self._client, request, _frames(read)):
                if frame.channel == sessions_pb2.STDERR:
                    stderr = (stderr + frame.data)[:STDERR_BYTES_MAX]
                elif frame.data and write is not None:
                    await write(frame.data)
                if frame.HasField("exit_code"):
                    return frame.exit_code, stderr.decode(errors="replace").strip()
        except (BrokenPipeError, ConnectionResetError):
            return 0, ""  # The local reader has failed, and reports its own error.
        raise ApiError(Reason.UNAVAILABLE, "the connection to the container was lost")


async def _frames(read: Callable[[], Awaitable[bytes]] | None) -> AsyncIterator[sessions_pb2.Frame]:
    from holdfast.api.rpc.v1 import sessions_pb2

    while read is not None:
        data = await read()
        yield sessions_pb2.Frame(channel=sessions_pb2.STDIN, data=data, end=not data)
        if not data:
            return


async def _upload(
    runner: ContainerCommandRunner, local: str, remote: FileSpec, *, preserve: bool
) -> None:
    source = Path(local)
    if not source.exists():
        raise click.UsageError(f"{source} does not exist on this machine")
    path = remote.path.rstrip("/") or "/"
    test_exit_code, _ = await runner.run("test", "-d", path)
    if test_exit_code != 0:
        folder, entries = posixpath.dirname(path), {posixpath.basename(path): source}
    elif file_specs.means_contents(local) and source.is_dir():
        # Without an entry of its own, the destination keeps its owner and mode.
        folder, entries = path, {each.name: each for each in source.iterdir()}
    else:
        folder, entries = path, {source.resolve().name: source}
    argv = ("tar", "-xmf", "-", *(("-C", folder) if folder else ()))
    if entries:
        await send(runner, argv, partial(archives.pack, entries, preserve=preserve))


async def _download(runner: ContainerCommandRunner, remote: FileSpec, target: Path) -> None:
    def unpack(stream: IO[bytes]) -> None:
        archives.unpack(stream, remote.path, target, lambda text: click.echo(text, err=True))

    await receive(runner, ("tar", "cf", "-", remote.path), unpack)


async def send(
    runner: ContainerCommandRunner, tar: Sequence[str], pack: Callable[[IO[bytes]], None]
) -> None:
    """Run a `tar` command with the input that `pack` writes in a thread. Raises ApiError."""
    ours, theirs = socket.socketpair()
    read = partial(asyncio.get_running_loop().sock_recv, ours, READ_BYTES)

    def write() -> None:
        with theirs, theirs.makefile("wb", BUFFER_BYTES) as stream:
            pack(cast("IO[bytes]", stream))

    await _run_both_ends(write, runner.run(*tar, read=read), ours)


async def receive(
    runner: ContainerCommandRunner, tar: Sequence[str], unpack: Callable[[IO[bytes]], None]
) -> None:
    """Run a `tar` command whose output `unpack` reads in a thread. Raises ApiError."""
    ours, theirs = socket.socketpair()
    write = partial(asyncio.get_running_loop().sock_sendall, ours)

    def read() -> None:
        with theirs, theirs.makefile("rb", BUFFER_BYTES) as stream:
            unpack(cast("IO[bytes]", stream))

    await _run_both_ends(read, runner.run(*tar, write=write), ours)


async def _run_both_ends(
    local_end: Callable[[], None], remote_end: Awaitable[tuple[int, str]], link: socket.socket
) -> None:
    """Run the local half of a copy while tar runs in the container, and close their `link`.

    Raises ApiError if either fails. An error from tar takes precedence.
    """
    link.setblocking(False)
    local_task = asyncio.create_task(asyncio.to_thread(local_end))
    with link:
        try:
            code, stderr = await remote_end
        finally:  # Not yet `close`, because the event loop may still be reading from it.
            with contextlib.suppress(OSError):
                link.shutdown(socket.SHUT_RDWR)
        local_error = await _error_of(local_task)
    if code == NOT_FOUND:
        stderr = "the container has no tar"
    if code:
        # Skip tar's notice about removing leading slashes.
        lines = [line for line in stderr.splitlines() if "leading" not in line]
        raise ApiError(Reason.BAD_REQUEST, lines[0] if lines else f"tar exited with code {code}")
    if local_error:
        raise ApiError(Reason.BAD_REQUEST, local_error)


async def _error_of(local_end: Awaitable[None]) -> str:
    try:
        await local_end
    except (BrokenPipeError, ConnectionResetError):
        pass  # tar has exited and reported the error.
    except (OSError, tarfile.TarError) as error:
        return f"{error.filename}: {error.strerror}" if isinstance(error, OSError) else str(error)
    return ""
