"""Adds `alerts` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["alerts"] = (
        f"{__package__}.alerts",
        "Be told by mail or chat when something is wrong.",
    )
