"""Adds the commands that manage machines to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["reboot"] = (f"{__package__}.reboot", "Drain and reboot machines, one at a time.")
    commands["maintenance-window"] = (
        f"{__package__}.reboot_window",
        "Choose when machines may reboot by themselves.",
    )
    commands["repair"] = (
        f"{__package__}.repair.command",
        "Find and repair what is wrong on this machine.",
    )
    commands["machine-executor"] = (f"{__package__}.executor", "")
