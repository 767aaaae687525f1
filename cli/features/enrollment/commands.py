"""Adds `init`, `join` and `leave` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    for name, summary in (
        ("init", "Make this machine a cluster that starts at boot."),
        ("join", "Add this machine to a cluster."),
        ("leave", "Remove this machine, or a dead one, from its cluster."),
    ):
        commands[name] = (f"holdfast.cli.features.machines.{name}", summary)
