"""Adds `federation` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["federation"] = (f"{__package__}.federation", "Manage a federation of clusters.")
