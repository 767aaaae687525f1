"""The flags that say what bind mounts become."""

from __future__ import annotations

import click

from holdfast.api.values.names import subdomain


def _node_name(text: str) -> str:
    if subdomain(text):
        raise ValueError(f'"{text}" is not the name of a node')
    return text


mode = click.option(
    "--bind-mounts",
    type=click.Choice(["auto", "copy", "host"]),
    default="auto",
    help="With host, mount the nodes' paths in place of the project's files. With copy, send the"
    " files to the cluster, also those that were such paths before.",
)
nodes = click.option(
    "--bind-node",
    "bind_nodes",
    type=_node_name,
    metavar="NODE",
    multiple=True,
    help="Node that has the files of the bind mounts that are not copied. May be repeated.",
)
