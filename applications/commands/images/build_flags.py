"""The flags that apply to every image which a command builds."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

import click

from holdfast.cli.features.images import builders


def _parse_arguments(
    _context: click.Context, _parameter: click.Parameter, texts: Sequence[str]
) -> dict[str, str]:
    arguments = {}
    for name, equals, value in (text.partition("=") for text in texts):
        if not name:
            raise click.BadParameter("write NAME=VALUE")
        if not equals and name not in os.environ:
            raise click.BadParameter(f"{name} is not set in the shell: write {name}=VALUE")
        arguments[name] = value if equals else os.environ[name]
    return arguments


builder = click.option(
    "--builder", type=click.Choice(builders.BUILDERS), help="Program that builds the images."
)
build_args = click.option(
    "--build-arg",
    "build_args",
    metavar="NAME[=VALUE]",
    multiple=True,
    callback=_parse_arguments,
    help="Argument of each build. Without a value, it has the shell's. May be repeated.",
)
no_cache = click.option("--no-cache", is_flag=True, help="Build without the builder's cache.")
_build = click.option(
    "--build", is_flag=True, help="Build also the services whose `image` would be pulled."
)
_no_build = click.option(
    "--no-build",
    is_flag=True,
    help="Build nothing: keep the images that are deployed, or pull the `image` of the file.",
)


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add `builder`, `build_args`, `no_cache`, `build` and `no_build`."""
    return builder(build_args(no_cache(_build(_no_build(function)))))
