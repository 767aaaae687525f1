"""The `holdfast image` subcommands that manage the images of a runtime on this machine."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import click

from holdfast.api.errors import ApiError
from holdfast.runtime import containerd, endpoints, traits
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import registries, usage
from holdfast.runtime.interface import ContainerRuntimeError, RegistryCredentials, RuntimeImage

DATA_DIR = Path("/var/lib/holdfast")
_SOCKET_PATH = endpoints.PRIVATE_SOCKET
_PIECE_BYTES = 1 << 20


def find_socket(data_dir: Path, node: str) -> Path:
    """Return the socket of the runtime that a node on this machine uses.

    That is the node's own containerd below `data_dir` if it has one, and otherwise its default.

    Raises click.UsageError if there is no node here, or if there are several and none is named.
    """
    if node:
        return data_dir / "nodes" / node / _SOCKET_PATH
    sockets = [path for path in (data_dir / "node" / _SOCKET_PATH,) if path.exists()]
    sockets += sorted(data_dir.glob(f"nodes/*/{_SOCKET_PATH}"))
    if len(sockets) > 1:
        names = ", ".join(path.parents[1].name for path in sockets)
        raise click.UsageError(
            f"several nodes are on this machine: choose one with --node: {names}"
        )
    if sockets:
        return sockets[0]
    if not (data_dir / "node").is_dir():
        raise click.UsageError(
            f"no node runs in {data_dir}: give --data-dir, or --runtime-endpoint with a socket"
        )
    return endpoints.of_node(data_dir / "node")


@click.group("image", context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    *endpoints.FLAGS,
    "socket",
    type=endpoints.parse,
    metavar="SOCKET",
    help="Socket of the container runtime to use.",
)
@click.option("--node", default="", help="Node to use, if `holdfast up` runs several.")
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    envvar="HOLDFAST_DATA_DIR",
    default=DATA_DIR,
    help="Data directory of the cluster that `holdfast up` runs on this machine.",
)
@click.pass_context
def command(context: click.Context, socket: Path | None, node: str, data_dir: Path) -> None:
    """Manage the container images on this machine. Requires root."""
    context.obj = lambda: socket or find_socket(data_dir, node)


def _run(context: click.Context, work: Callable[[CriRuntime], Awaitable[None]]) -> None:
    async def run_with_runtime() -> None:
        runtime = CriRuntime(context.obj())
        try:
            await work(runtime)
        finally:
            await runtime.close()

    try:
        asyncio.run(run_with_runtime())
    except (ContainerRuntimeError, RuntimeError, OSError) as error:
        click.echo(f"error: {error}", err=True)
        sys.exit(1)


@command.command("list")
@click.option("-o", "--output", type=click.Choice(["json"]), help="Print JSON instead of text.")
@click.pass_context
def list_images(context: click.Context, output: str | None) -> None:
    """List the images on this machine."""

    async def work(runtime: CriRuntime) -> None:
        rows, images = [("IMAGE", "ID", "SIZE")], sorted(await runtime.list_images(), key=_name)
        if output:
            items = [{"id": i.id, "tags": [*i.tags], "sizeBytes": i.size_bytes} for i in images]
            click.echo(json.dumps({"items": items}, indent=4))
            return
        for image in images:
            size = f"{image.size_bytes / 1e6:.1f} MB"
            rows += [(name, _short_id(image), size) for name in image.tags or (_name(image),)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            line = "   ".join(text.ljust(width) for text, width in zip(row, widths, strict=True))
            click.echo(line.rstrip())

    _run(context, work)


@command.command("pull")
@click.argument("images", nargs=-1, required=True)
@click.option(
    "-u",
    "--username",
    default="",
    help="Username for the registry. You are prompted for the password.",
)
@click.pass_context
def pull(context: click.Context, images: tuple[str, ...], username: str) -> None:
    """Pull images from their registries."""
    credentials = None
    if username:
        password = click.prompt("Password", hide_input=True, err=True)
        credentials = RegistryCredentials(username, password)

    async def work(runtime: CriRuntime) -> None:
        for image in images:
            await runtime.pull_image(image, credentials)
            click.echo(f"{image} pulled")

    _run(context, work)


@command.command("import")
@click.argument(
    "archives",
    nargs=-1,
    required=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
)
@click.pass_context
def import_archives(context: click.Context, archives: tuple[Path, ...]) -> None:
    """Import image archives created by `docker save` or `skopeo copy`."""

    async def work(runtime: CriRuntime) -> None:
        for archive in archives:
            if (await runtime.version()).name == traits.DEFAULT.name:
                await containerd.import_image(context.obj(), archive)
            else:
                await runtime.import_images(_read_pieces(archive))
            click.echo(f"{archive} imported")

    _run(context, work)


@command.command("registries")
@click.argument("file", type=click.Path(path_type=Path))
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path),
    help="Write to this hosts directory, and leave --config unchanged.",
)
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    default="/etc/containerd/config.toml",
    show_default=True,
    help="Configuration file of containerd. A hosts directory is added if it has none.",
)
def configure_registries(file: Path, directory: Path | None, config: Path) -> None:
    """Configure containerd's registry mirrors, plain HTTP and private CAs from a YAML file."""
    try:
        wanted, restart = registries.load(file), False
        if directory is None:
            directory, restart = registries.enable_hosts_directory(config)
        changed = registries.write(wanted, directory.absolute())
    except (ValueError, OSError) as error:
        click.echo(f"error: {error}", err=True)
        sys.exit(1)
    click.echo(f"registry settings {'changed' if changed else 'are up to date'}")
    if restart:
        click.echo(f"{config} changed: restart containerd")


@command.command("prune")
@click.option(
    "--all", "everything", is_flag=True, help="Also remove imported images that workloads need."
)
@click.pass_context
def prune(context: click.Context, *, everything: bool = False) -> None:
    """Remove the images that no container uses, except for those that ship with Holdfast.

    Imported images that a workload or one of its revisions needs are kept too, unless you select
    the runtime with --runtime-endpoint, which involves no cluster.
    """
    options = context.find_root().params

    async def work(runtime: CriRuntime) -> None:
        images = await runtime.list_images()
        used = usage.image_references(await runtime.list_containers())
        sandbox_image = (await runtime.setup()).sandbox_image
        unused = [
            image
            for image in images
            if not usage.is_used(used, image) and not usage.is_needed(image, sandbox_image)
        ]
        needed: set[str] = set()
        if not (everything or options["socket"]):
            node = _node_directory(options["data_dir"], context.obj())
            needed = await _needed_imports(runtime, node, unused)
        freed = 0
        for image in unused:
            if usage.is_used(needed, image):
                reason = "a workload may need it, and it was imported (--all removes it)"
                click.echo(f"{_name(image)} is kept: {reason}", err=True)
                continue
            await runtime.remove_image(image.id)
            click.echo(f"{_name(image)} removed")
            freed += image.size_bytes
        click.echo(f"{freed / 1e6:.1f} MB freed")

    _run(context, work)


def _node_directory(data_dir: Path, socket: Path) -> Path:
    """Return the directory of the node for which `find_socket` has returned this socket."""
    return socket.parents[1] if socket.is_relative_to(data_dir / "nodes") else data_dir / "node"


async def _needed_imports(runtime: CriRuntime, node: Path, images: list[RuntimeImage]) -> set[str]:
    """Return the names of the imported images that are needed, or of all if that is unknown."""
    from holdfast.api.client import Client, needed_images
    from holdfast.api.tls import credentials

    if (await runtime.version()).name == traits.DEFAULT.name:
        images = [image for image in images if not usage.has_registry_digests(image)]
    if not (names := usage.names_of(images)):
        return set()
    try:
        async with Client.connect(credentials.read(node / "credentials")) as client:
            return await needed_images.select(client, names)
    except ApiError as error:
        click.echo(f"Warning: cannot ask which images are needed: {error.message}", err=True)
        return set(names)


async def _read_pieces(path: Path) -> AsyncIterator[bytes]:
    with path.open("rb") as file:
        while piece := await asyncio.to_thread(file.read, _PIECE_BYTES):
            yield piece


def _name(image: RuntimeImage) -> str:
    return next(iter((*image.tags, *image.digests)), image.id)


def _short_id(image: RuntimeImage) -> str:
    return image.id.removeprefix("sha256:")[:12]


if __name__ == "__main__":
    command(prog_name="holdfast image")
