"""`holdfast compose convert`, which prints the objects that a project would become."""

from __future__ import annotations

from collections.abc import Sequence

import click

from holdfast.api import codec
from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.releases import bind_flags
from holdfast.applications.model import names
from holdfast.cli.session import ClusterTarget, WarningPrinter


@click.command("convert")
@invocation.services_argument
@click.option(
    "--bind-mounts",
    type=click.Choice(["copy", "host"]),
    default="copy",
    help="Copy small bind mounts into ConfigMaps (the default), or mount the nodes' paths.",
)
@bind_flags.nodes
@targets.reading_project_flags
def command(
    target: ClusterTarget,
    services: tuple[str, ...],
    bind_mounts: str,
    bind_nodes: Sequence[str] = (),
) -> None:
    """Print the project as Kubernetes objects. This needs no cluster, and builds nothing."""
    from holdfast.applications.commands.compose import manifests
    from holdfast.applications.compose.description import DescribeOptions

    project, warn = invocation.load(), WarningPrinter().warn
    options = DescribeOptions(project.select(services), shares_files=bind_mounts == "host")
    namespace = target.namespace_flag or names.object_name(project.name)
    trees, warnings = manifests.convert(project, LocalFiles(), options, namespace, bind_nodes)
    for warning in warnings:
        warn(warning)
    if not target.namespace_flag:
        metadata = {"name": namespace}
        trees.insert(0, {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    click.echo("---\n".join(map(codec.dump_yaml, trees)), nl=False)
