"""The flags that several commands which make a release have."""

from __future__ import annotations

from collections.abc import Callable

import click

from holdfast.cli import waits

allow_detach = click.option(
    "--allow-detach", is_flag=True, help="Let a service stop mounting a volume. Its data is kept."
)
timeout = waits.duration_option(
    "--timeout", default="5m", help="How long to wait for new pods, or 0 for no limit."
)


def description(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of a command that releases a description."""
    text = "Replace the edits that contradict the description, instead of keeping them."
    return allow_detach(click.option("--force-conflicts", is_flag=True, help=text)(function))
