"""`holdfast compose images`, which lists the image that each container runs."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.images import images
from holdfast.api.values import names
from holdfast.applications.commands.compose import invocation, tables
from holdfast.applications.commands.images import node_images
from holdfast.applications.commands.projects import targets
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer

_UNKNOWN = "N/A"
_HEADINGS = ("CONTAINER", "REPOSITORY", "TAG", "PLATFORM", "IMAGE ID", "SIZE")


class ContainerImageRow(NamedTuple):
    """The image of one container, with the keys of Compose's JSON. What is unknown is empty."""

    ID: str
    ContainerName: str
    Repository: str
    Tag: str
    Platform: str
    Size: int


@click.command("images")
@invocation.services_argument
@click.option(
    "--format",
    "output",
    type=click.Choice(["table", "json"]),
    default="table",
    help="Output format.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the IDs.")
@reports.flag
@targets.project_flags
def command(
    target: ClusterTarget, services: tuple[str, ...], output: str, *, quiet: bool, as_json: bool
) -> None:
    """List the images of the project's containers.

    The platform, and the size of a registry's image, need the permission to list the nodes.
    """
    from holdfast.applications.commands.compose import snapshots
    from holdfast.applications.operations import services as deployed_services

    async def work(cluster: ApplicationClient) -> None:
        found = (await snapshots.read(cluster)).containers
        if services:
            deployed = await deployed_services.list_all(cluster)
            chosen = {each.name for each in await invocation.select(cluster, deployed, services)}
            found = [each for each in found if each.service in chosen]
        nodes = {node.metadata.name: node for node in await node_images.list_nodes(cluster)}
        sizes = {}
        with tolerating(Reason.FORBIDDEN):
            stored = (await cluster.client.list(images.RESOURCE, cluster.namespace)).objects
            sizes = {each.spec.image: sum(b.size for b in each.spec.blobs) for each in stored}
        rows = [row_of(each, nodes, sizes) for each in found]
        if quiet:
            for digest in dict.fromkeys(row.ID for row in rows if row.ID):
                click.echo(digest.removeprefix("sha256:"))
        elif as_json:
            reports.print_items([tables.reported(row._asdict()) for row in rows])
        elif output == "json":
            click.echo(json.dumps([row._asdict() for row in rows]))
        else:
            reports.print_table(_HEADINGS, [*map(_cells, rows)])

    invocation.run(target, invocation.project_name(), work)


def row_of(
    container: ProjectContainer, nodes: Mapping[str, Node], sizes: Mapping[str, int]
) -> ContainerImageRow:
    """Describe a container's image. `sizes` has those of the namespace's stored images."""
    name, _, digest = container.spec.image.partition("@")
    tag = name.rpartition("/")[2].partition(":")[2]
    status, size, platform = container.status, sizes.get(names.image_name(name), 0), ""
    if node := container.pod and nodes.get(container.pod.spec.nodeName):
        full_name = names.image_name(container.spec.image)
        size = size or next((i.sizeBytes for i in node.status.images if full_name in i.names), 0)
        platform = f"linux/{node.status.nodeInfo.architecture}"
    return ContainerImageRow(
        ID=digest or (status.imageID.rpartition("@")[2] if status else ""),
        ContainerName=container.name,
        Repository=name.removesuffix(f":{tag}"),
        Tag=tag or ("" if digest else "latest"),
        Platform=platform,
        Size=size,
    )


def _cells(row: ContainerImageRow) -> list[str]:
    return [
        row.ContainerName,
        row.Repository,
        row.Tag or "<none>",
        row.Platform or _UNKNOWN,
        row.ID.removeprefix("sha256:")[:12] or _UNKNOWN,
        phrases.size_text(row.Size) if row.Size else _UNKNOWN,
    ]
