"""Adds `top` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["top"] = (f"{__package__}.top", "Display the usage of nodes, pods and workloads.")
