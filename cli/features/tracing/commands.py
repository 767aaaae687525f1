"""Adds `trace` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["trace"] = (f"{__package__}.trace", "Show how long each step of a change took.")
