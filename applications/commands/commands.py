"""Adds `deploy`, `app` and `compose` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["deploy"] = (
        f"{__package__}.app.deploy",
        "Build a folder or a Compose file, and release it.",
    )
    commands["app"] = (
        f"{__package__}.app.app",
        "Inspect, restart, scale, configure and undo an application.",
    )
    commands["compose"] = (
        f"{__package__}.compose.compose",
        "Run a Docker Compose project on the cluster.",
    )
