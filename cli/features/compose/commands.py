"""Adds `compose` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["compose"] = (f"{__package__}.compose", "Run a Docker Compose project on the cluster.")
