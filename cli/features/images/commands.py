"""Adds `deploy` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["deploy"] = (
        f"{__package__}.deploy",
        "Build a folder, and serve it under a host name.",
    )
