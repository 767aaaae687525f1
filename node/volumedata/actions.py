"""The table of the actions that a VolumeTask can name. It is imported with the first task."""

from __future__ import annotations

from holdfast.node.volumedata import backup, restore
from holdfast.node.volumedata.context import Action

ACTIONS: dict[str, Action] = {
    "backup": backup.back_up,
    "restore": restore.restore,
}
"""The actions, by the name of their field in VolumeTask."""
