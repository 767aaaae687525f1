"""Adds `support-bundle` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    summary = "Collect what a maintainer needs to help you, without secrets."
    commands["support-bundle"] = (f"{__package__}.support_bundle", summary)
