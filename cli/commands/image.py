"""`holdfast image`: import images into a cluster's nodes, and manage the images on this machine.

`import` goes through the control plane. The other subcommands, and `import` with an endpoint, need
a local runtime, so they execute the runtime package's image program.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import failures, programs, progress, session
from holdfast.cli.extensions import ExtensibleGroup
from holdfast.cli.session import ClusterTarget
from holdfast.runtime import endpoints
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client

NODES_AT_ONCE_MAX = 4
PIECE_BYTES = 1 << 20
_LOCAL_COMMANDS = {
    "list": "List the images on this machine.",
    "prune": "Remove the images on this machine that no container uses.",
    "pull": "Pull images onto this machine.",
    "registries": "Configure registry mirrors, plain HTTP and private CAs on this machine.",
}


beside_import: list[Callable[[Client, Path, asyncio.Event], Coroutine[None, None, None]]] = []
"""What the features do with an archive while the nodes import it.

The event is set once the imports are over. If all have failed, the work is cancelled instead.
"""


@click.group("image", cls=ExtensibleGroup, invoke_without_command=True)
@click.option(
    *endpoints.FLAGS,
    metavar="SOCKET",
    help="Use the CRI runtime at this socket instead of a node's.",
)
@click.option("--node", help="Operate only on this node.")
@click.option(
    "--data-dir", help="Data directory of a cluster that `holdfast up` runs on this machine."
)
@click.pass_context
def command(context: click.Context, /, **_options: str | None) -> None:
    """Push or import images into the cluster, or list, pull and prune images on this machine."""
    if context.invoked_subcommand is None:
        click.echo(context.get_help())


def _group_options() -> dict[str, str]:
    """Return the options that were given to `holdfast image` itself, before the subcommand."""
    parent = click.get_current_context().parent
    assert parent is not None
    return {name: value for name, value in parent.params.items() if value}


def _run_locally(*arguments: str) -> NoReturn:
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in _group_options().items()]
    os.execv(sys.executable, programs.module_argv("holdfast.runtime.images", (*flags, *arguments)))


def _add_local_command(name: str, summary: str) -> None:
    settings = {"ignore_unknown_options": True, "allow_interspersed_args": False}

    @command.command(name, help=summary, add_help_option=False, context_settings=settings)
    @click.argument("arguments", metavar="[ARG...]", nargs=-1, type=click.UNPROCESSED)
    def local(arguments: tuple[str, ...]) -> None:
        _run_locally(name, *arguments)


for _name, _summary in _LOCAL_COMMANDS.items():
    _add_local_command(_name, _summary)


@command.command("import")
@click.argument(
    "archives",
    metavar="ARCHIVE...",
    nargs=-1,
    required=True,
    type=click.Path(exists=True, dir_okay=False, allow_dash=True),
)
@click.option(
    "--node",
    "nodes",
    multiple=True,
    help="Send it only to this node now. Others get it when they need it. May be repeated.",
)
@session.flags
def import_archives(
    target: ClusterTarget, archives: tuple[str, ...], nodes: tuple[str, ...]
) -> None:
    """Import each image ARCHIVE into every node of the cluster. Requires administrator access.

    Create an archive with `docker save` or `skopeo copy`. Use - to read it from standard input.
    """
    options = _group_options()
    if "runtime_endpoint" in options:
        if nodes or "-" in archives:
            raise click.UsageError(
                "--runtime-endpoint takes files, and cannot be combined with --node"
            )
        _run_locally("import", "--", *archives)
    nodes += (options["node"],) if "node" in options else ()
    data_dir = options.get("data_dir")
    if not data_dir and not os.environ.get("KUBECONFIG"):
        data_dir = os.environ.get("HOLDFAST_DATA_DIR")
    if data_dir and not target.kubeconfig:
        target = replace(target, kubeconfig=str(Path(data_dir) / "admin.kubeconfig"))
    errors = failures.ErrorCollector()

    async def work(client: Client) -> None:
        names = nodes or [node.metadata.name for node in (await client.list("nodes")).objects]
        if not names:
            raise ApiError(Reason.NOT_FOUND, "the cluster has no nodes")
        for archive in archives:
            with rereadable(archive) as path:
                errors.count += await _import_and_keep(client, archive, path, names)

    session.run(target, work)
    errors.exit_if_failed()


async def _import_and_keep(client: Client, archive: str, path: Path, nodes: Sequence[str]) -> int:
    imported = asyncio.Event()
    await client.find_leader()
    tasks = [asyncio.create_task(keep(client, path, imported)) for keep in beside_import]
    try:
        if (failed := await import_everywhere(client, archive, path, nodes)) < len(nodes):
            imported.set()
            async with progress.StatusLine("storing the image in the cluster"):
                await asyncio.gather(*tasks)
        return failed
    finally:
        await concurrency.cancel_and_wait(*tasks)


@contextlib.contextmanager
def rereadable(archive: str) -> Iterator[Path]:
    """Yield the archive as a regular file, which unlike a pipe can be read again for each node."""
    if archive != "-" and Path(archive).is_file():
        yield Path(archive)
        return
    with click.open_file(archive, "rb") as source, tempfile.NamedTemporaryFile() as copy:
        shutil.copyfileobj(source, copy)
        copy.flush()
        yield Path(copy.name)


async def import_everywhere(
    client: Client, display_name: str, path: Path, nodes: Sequence[str]
) -> int:
    """Import one archive into these nodes, and return the number of nodes on which it failed."""
    from holdfast.cli import streams

    semaphore = asyncio.Semaphore(NODES_AT_ONCE_MAX)

    async def import_into(node: str) -> bool:
        """Import the archive into one node, print the result, and return whether it failed."""
        async with semaphore:
            try:
                await streams.import_image(client, node, _read_chunks(path))
            except ApiError as error:
                failures.print_error(f"{display_name} was not imported on {node}: {error.message}")
                return True
        click.echo(f"{display_name} imported on {node}")
        return False

    return sum(await asyncio.gather(*map(import_into, nodes)))


async def _read_chunks(path: Path) -> AsyncIterator[bytes]:
    with path.open("rb") as file:
        while piece := await asyncio.to_thread(file.read, PIECE_BYTES):
            yield piece
