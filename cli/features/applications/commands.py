"""Adds `deploy` and `app` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["deploy"] = (
        f"{__package__}.deploy",
        "Build a folder or a Compose file, and release it.",
    )
    commands["app"] = (
        f"{__package__}.app",
        "Inspect, restart, scale, configure and undo an application.",
    )
