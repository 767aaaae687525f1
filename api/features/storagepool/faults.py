"""The condition of a replicated claim whose volume cannot be used, and the requests that end it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore import choice
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim

CONDITION = "holdfast.dev/VolumeFault"
"""The type of the claim condition. While it is True, its reason is a `VolumeFault`."""
REPAIRED = "Repaired"
"""The condition's reason after a repair."""
REPAIR_AFTER = "holdfast.dev/repair-after-snapshot"
"""A claim annotation. Once this VolumeSnapshot of it is ready, its next mount repairs it."""
SUCCESSOR_PREFIX = f"{restores.HELPER_PREFIX}lost-"


class VolumeFault(StrEnum):
    """Why a claim's volume cannot be used."""

    DAMAGED = "FileSystemDamaged"
    REPAIR_FAILED = "RepairFailed"
    LOST = "VolumeLost"
    """Its pool was declared lost."""
    MISSING = "VolumeMissing"
    """The pool works, but does not have it."""


NEED_REPAIR = (VolumeFault.DAMAGED, VolumeFault.REPAIR_FAILED)
NEED_BACKUP = (VolumeFault.REPAIR_FAILED, VolumeFault.LOST, VolumeFault.MISSING)


def fault_of(claim: PersistentVolumeClaim) -> str:
    """Return the claim's `VolumeFault`, or ""."""
    found = conditions.condition(claim.status.conditions, CONDITION)
    return str(found.reason) if found is not None and found.status == "True" else ""


def message_of(claim: PersistentVolumeClaim) -> str:
    """Return the description of the claim's fault or of its last repair, or ""."""
    found = conditions.condition(claim.status.conditions, CONDITION)
    return "" if found is None else str(found.message)


def successor_name(claim: PersistentVolumeClaim) -> str:
    """Return the name of the claim in kube-system whose volume this one gets once it is filled."""
    return SUCCESSOR_PREFIX + claim.metadata.uid


def newest_backup(claim: PersistentVolumeClaim, available: Iterable[Backup]) -> Backup | None:
    """Return the best backup that holds files of a claim with this name."""
    return choice.newest_of_claim(available, claim.metadata.namespace, claim.metadata.name)
