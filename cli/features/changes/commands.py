"""Adds `changes` and `history` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["changes"] = (
        f"{__package__}.history:changes",
        "List who changed what in a namespace.",
    )
    commands["history"] = (f"{__package__}.history:history", "List who changed an object, and how.")
