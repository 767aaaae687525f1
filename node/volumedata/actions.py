"""The table of the actions that a VolumeTask can name. It is imported with the first task."""

from __future__ import annotations

from holdfast.node.features.backups import backup, restore
from holdfast.node.volumedata import copies
from holdfast.node.volumedata.context import Action

ACTIONS: dict[str, Action] = {
    "backup": backup.back_up,
    "restore": restore.restore,
    "copy": copies.copy,
    "check_copy": copies.check,
    "remove_copy": copies.remove,
}
"""The actions, by the name of their field in VolumeTask."""
