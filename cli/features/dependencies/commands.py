"""Adds `deps` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["deps"] = (f"{__package__}.deps", "Show what workloads depend on and wait for.")
