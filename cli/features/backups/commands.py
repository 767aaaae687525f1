"""Adds `backup`, `restore` and `standby` to the table of commands."""

from holdfast.cli.extensions import CommandTable


def register(commands: CommandTable) -> None:
    """Add the commands of this feature, without importing them."""
    commands["backup"] = (f"{__package__}.backup", "Take, schedule and verify backups.")
    commands["restore"] = (
        f"{__package__}.restore",
        "Restore objects and volume data from a backup.",
    )
    commands["standby"] = (f"{__package__}.standby", "Keep restoring backups, and take over.")
