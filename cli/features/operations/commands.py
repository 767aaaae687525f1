"""Adds `operation` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["operation"] = (
        f"{__package__}.operation",
        "Run a command, restart or signal once in each of some pods.",
    )
