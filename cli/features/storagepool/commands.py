"""Adds `storage` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["storage"] = (f"{__package__}.storage", "Manage the disks of replicated volumes.")
