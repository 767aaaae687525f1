"""The flags that several commands which request a release have."""

from __future__ import annotations

from collections.abc import Callable

import click

from holdfast.cli import waits

_allow_detach = click.option(
    "--allow-detach", is_flag=True, help="Let a service stop mounting a volume. Its data is kept."
)
timeout = waits.duration_option(
    "--timeout", default="5m", help="How long to wait for new pods, or 0 for no limit."
)
_allow_host_removal = click.option(
    "--allow-host-removal", is_flag=True, help="Stop serving the hosts that are no longer named."
)
_force_conflicts = click.option(
    "--force-conflicts",
    is_flag=True,
    help="Replace the edits that contradict the description, instead of keeping them.",
)


def description(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of a command that releases a description."""
    return _allow_detach(_allow_host_removal(_force_conflicts(function)))


def change(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of a command that changes a deployed application."""
    return _allow_detach(timeout(function))
