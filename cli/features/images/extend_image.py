"""Adds `push` and `login` to `holdfast image`, and has the cluster keep what `import` sends."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import click

from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.values import names
from holdfast.cli import session
from holdfast.cli.commands import image as image_command
from holdfast.cli.session import ClusterTarget
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    import asyncio

    from holdfast.api.client import Client

TOOLS = ("podman", "buildah", "skopeo", "docker")


def register(group: click.Group) -> None:
    """Add the subcommands."""
    group.add_command(push)
    group.add_command(login)
    image_command.beside_import.append(_keep_imported)


@click.command("push")
@click.argument("archive", type=click.Path(exists=True, dir_okay=False, allow_dash=True))
@click.argument("name", metavar="[NAME:TAG]", default="")
@session.connected
async def push(client: Client, target: ClusterTarget, archive: str, name: str) -> None:
    """Store the image in ARCHIVE in a namespace, whose pods name it holdfast.internal/NAME:TAG.

    Create an archive with `docker save`, and use - to read it from standard input. The name
    defaults to the last part of the image's own.
    """
    from holdfast.api.features.images import images
    from holdfast.cli.features.images.archives import open_archive
    from holdfast.cli.features.images.push import ImagePusher

    with image_command.rereadable(archive) as path, open_archive(path) as opened:
        if len({tuple(each.names) for each in opened.images}) != 1:
            raise ApiError(Reason.BAD_REQUEST, "the archive must have exactly one image")
        name = name or next(iter(opened.images[0].names), "").rpartition("/")[2]
        image = names.image_name(names.STORED_IMAGES + name.removeprefix(names.STORED_IMAGES))
        if images.name_problem(image) or "@" in image:
            raise click.UsageError("give the image a lowercase NAME:TAG, such as web:1")
        click.echo(await ImagePusher(client, target.namespace).push(opened, opened.images, image))


async def _keep_imported(client: Client, path: Path, imported: asyncio.Event) -> None:
    """Upload the images while the nodes import them, and name them once one node has."""
    from holdfast.api.features.images import images
    from holdfast.cli.features.images.archives import open_archive
    from holdfast.cli.features.images.push import ImagePusher

    pusher, manifests = ImagePusher(client, images.IMPORTS_NAMESPACE), {}
    try:
        with open_archive(path) as opened:
            for name in dict.fromkeys(name for each in opened.images for name in each.names):
                variants = [each for each in opened.images if name in each.names]
                manifests[name] = await pusher.upload(opened, variants)
        await imported.wait()
        for name, manifest in manifests.items():
            await pusher.commit(names.image_name(name), manifest)
    except ApiError as error:
        await imported.wait()
        session.warn(f"backups and later nodes will not have the image: {error.message}")


@click.command("login")
@click.argument("tool", type=click.Choice(TOOLS))
@session.flags
def login(target: ClusterTarget, tool: str) -> None:
    """Give a container tool the cluster's CA and your credentials, so that it can push and pull."""
    from holdfast.api import kubeconfig
    from holdfast.cli.features.images import _docker_login

    config, endpoint = target.config, target.endpoint
    if not (program := shutil.which(tool)):
        raise ApiError(Reason.BAD_REQUEST, f"{tool} is not installed")
    if endpoint.impersonation:
        raise ApiError(Reason.BAD_REQUEST, f"{tool} cannot impersonate a user")
    host = urlsplit(kubeconfig.server_url(config, target.context)).netloc
    directory = (
        Path.home() / (".docker" if tool == "docker" else ".config/containers") / "certs.d" / host
    )
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    files = {
        "ca.crt": endpoint.ca_pem,
        "client.cert": endpoint.certificate_pem,
        "client.key": endpoint.key_pem,
    }
    for name, data in files.items():
        if data:
            atomic_files.write(directory / name, data, atomic_files.Durability.NEW)
        else:
            (directory / name).unlink(missing_ok=True)
    if endpoint.token and tool == "docker":
        session.run(target, lambda client: _check_token(client, target.namespace))
        _docker_login.store_token(program, host, endpoint.token)
    elif endpoint.token:
        argv = program, "login", "--username=token", "--password-stdin", host
        if subprocess.run(argv, input=endpoint.token.encode(), check=False).returncode:
            raise ApiError(Reason.UNAUTHORIZED, f"`{tool} login` failed")
    if step := _remaining_step(tool, program, directory):
        click.echo(step, err=True)
    click.echo(
        f"Push to {host}/{target.namespace}/NAME:TAG, and run {names.STORED_IMAGES}NAME:TAG."
    )


async def _check_token(client: Client, namespace: str) -> None:
    with tolerating(Reason.FORBIDDEN, Reason.NOT_FOUND):
        await client.get("namespaces", namespace)


def _remaining_step(tool: str, program: str, directory: Path) -> str:
    """Return how to get the certificates to the daemon or virtual machine that pushes, if any."""
    from holdfast.cli.features.images import _docker_login

    if tool == "docker":
        copy = "sudo", "cp", "-r", str(directory.parent), _docker_login.daemon_directory(program)
        return (
            "Docker's daemon must read these certificates. Restart Docker Desktop, or on Linux run:"
            f"\n  {shell_line(*copy)}"
        )
    if (tool, sys.platform) == ("podman", "darwin"):
        pack = "tar", "-cf", "-", "-C", str(Path.home()), str(directory.relative_to(Path.home()))
        return (
            "Podman's virtual machine must have these certificates. Run:"
            f"\n  COPYFILE_DISABLE=1 {shell_line(*pack)} | podman machine ssh 'tar -xf -'"
        )
    return ""
