"""Adds `upgrade` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the command, without importing it."""
    commands["upgrade"] = (f"{__package__}.upgrade", "Move the cluster to another release.")
