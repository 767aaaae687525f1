"""Adds `volume` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["volume"] = (
        f"{__package__}.volume",
        "List built-in volumes, move one, or take a deleted one back.",
    )
