"""Adds the commands that manage machines to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["machine-executor"] = (f"{__package__}.executor", "")
