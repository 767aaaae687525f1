"""Connects backups and restores to the node agent."""

from __future__ import annotations

from pathlib import Path

from holdfast.node.extensions import NodeHooks
from holdfast.node.volumedata.context import TaskRelay


def register(hooks: NodeHooks) -> None:
    """Add the VolumeTasks that run restic."""
    hooks.volume_actions["backup"] = f"{__package__}.backup:back_up"
    hooks.volume_actions["restore"] = f"{__package__}.restore:restore"
    hooks.volume_cleanups.append(_remove_credentials)
    hooks.task_relay = _new_link


def _remove_credentials(work_dir: Path) -> None:
    from holdfast.api.features.backups.restic import process

    process.remove_leftovers(work_dir)


def _new_link() -> TaskRelay:
    from holdfast.node.features.backups.repository_link import RepositoryLink

    return RepositoryLink()
