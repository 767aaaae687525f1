"""The flags and arguments that mean the same in several commands, as click decorators."""

from __future__ import annotations

from functools import partial

import click

from holdfast.cli import completers

objects = partial(click.argument, "words", nargs=-1, shell_complete=completers.complete_objects)
"""Returns the argument that names types and objects. Pass its `metavar`."""

container = click.option(
    "-c",
    "--container",
    default="",
    help="Container name. Defaults to the pod's default container, or its first one.",
)
selector = click.option(
    "-l", "--selector", default="", help="Label selector to filter on, such as app=web,tier!=db."
)
all_namespaces = click.option(
    "-A", "--all-namespaces", is_flag=True, help="Include objects in all namespaces."
)
ignore_not_found = click.option(
    "--ignore-not-found", is_flag=True, help="Do not report an error if an object does not exist."
)
server_dry_run = click.option(
    "--dry-run",
    type=click.Choice(["none", "server"]),
    default="none",
    help='With "server", submit the request without persisting it.',
)
local = click.option(
    "--local",
    is_flag=True,
    help="Change the objects in the files locally, without contacting the server.",
)
container_pattern = click.option(
    "-c",
    "--containers",
    "pattern",
    default="*",
    help="Names of the containers to change. May contain wildcards, as in web-*.",
)
storage_classes = click.option(
    "--storage-class",
    "storage_classes",
    metavar="OLD=NEW",
    multiple=True,
    help="Replace a storage class. May be repeated.",
)
