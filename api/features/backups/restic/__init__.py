"""Runs restic, which stores the backups. Control nodes and node agents share this package."""

from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import Restic, ResticSnapshot, SavedSnapshot

__all__ = ["Restic", "ResticCause", "ResticError", "ResticSnapshot", "SavedSnapshot"]
