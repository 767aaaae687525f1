"""The names and phases of a ClusterUpgrade, and what can be done with one in each phase.

    Staging → BackingUp → Upgrading → Upgraded → Finished
       └──────────┴───────────┴──────────┴─────→ RollingBack → RolledBack

A machine's failure leads to Failed, from which the upgrade can be resumed or rolled back. An
upgrade is Abandoned if its cluster was restored from a backup, or has moved on to another release.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade, ClusterUpgradeStatus

RESOURCE: Final = "clusterupgrades.holdfast.dev"
SERVICE = "holdfast.api.rpc.v1.Upgrades"
NAME_PREFIX = "upgrade-"
SHA256_PATTERN = "[0-9a-f]{64}"
PACKAGE_BYTES_MAX = 1 << 30
CHUNK_BYTES = 1 << 19
"""The size of the parts in which packages are sent."""
PARALLELISM_MAX = 40
"""One atomic commit must be able to withdraw as many requests, and to make as many new ones."""
BACKUP_DIR = "/var/lib/holdfast/upgrade-backups"
"""It is outside the control node's data directory, which you empty for a restore."""


class UpgradeAction(StrEnum):
    """What the administrator has asked for."""

    UPGRADE = "Upgrade"
    ROLL_BACK = "RollBack"
    FINISH = "Finish"


class UpgradePhase(StrEnum):
    """How far an upgrade has come."""

    STAGING = "Staging"
    BACKING_UP = "BackingUp"
    UPGRADING = "Upgrading"
    UPGRADED = "Upgraded"
    FINISHED = "Finished"
    FAILED = "Failed"
    ROLLING_BACK = "RollingBack"
    ROLLED_BACK = "RolledBack"
    ABANDONED = "Abandoned"


_CLOSED = (UpgradePhase.FINISHED, UpgradePhase.ROLLED_BACK, UpgradePhase.ABANDONED)


def number_of(upgrade: ClusterUpgrade) -> int:
    """Return the upgrade's position in the cluster's history."""
    return int(upgrade.metadata.name.removeprefix(NAME_PREFIX))


def latest(upgrades: Iterable[ClusterUpgrade]) -> ClusterUpgrade | None:
    """Return the only upgrade that can act, or None if there is none."""
    return max(upgrades, key=number_of, default=None)


def name_after(previous: ClusterUpgrade | None) -> str:
    """Return the name of the upgrade that follows the latest one."""
    return f"{NAME_PREFIX}{number_of(previous) + 1 if previous else 1}"


def backup_file(name: str) -> str:
    """Return the path of the backup that precedes the upgrade of this name."""
    return f"{BACKUP_DIR}/{name}.backup"


def is_closed(upgrade: ClusterUpgrade) -> bool:
    """Return whether the upgrade will never act again."""
    return upgrade.status.phase in _CLOSED


def is_active(upgrade: ClusterUpgrade) -> bool:
    """Return whether the upgrade goes on without another word from the administrator."""
    status = upgrade.status
    return not is_closed(upgrade) and (
        status.phase not in (UpgradePhase.UPGRADED, UpgradePhase.FAILED)
        or status.observedGeneration != upgrade.metadata.generation
        or upgrade.spec.action == UpgradeAction.FINISH
    )


def can_go_back(upgrade: ClusterUpgrade) -> bool:
    """Return whether the upgrade may still return machines to their previous release."""
    return not is_closed(upgrade) and upgrade.spec.action != UpgradeAction.FINISH


def holds_format(history: Sequence[ClusterUpgrade], running: Collection[str]) -> bool:
    """Return whether the data format waits for `finish`, given the control nodes' releases.

    An abandoned upgrade holds it while its release runs, as after the restore of its backup.
    """
    return any(
        can_go_back(each)
        or (each.status.phase == UpgradePhase.ABANDONED and each.spec.release in running)
        for each in history
    )


def raises_format(upgrade: ClusterUpgrade) -> bool:
    """Return whether finishing the upgrade changes the data format."""
    return upgrade.spec.dataFormat > upgrade.status.previousDataFormat


def previous_release(status: ClusterUpgradeStatus, machine: str) -> str:
    """Return the release to which a rollback returns a machine."""
    return status.otherPreviousReleases.get(machine, status.previousRelease)


def why_not(upgrade: ClusterUpgrade, action: str) -> str:
    """Return why the upgrade cannot be given this action now, or "" if it can."""
    name, asked = upgrade.metadata.name, upgrade.spec.action
    if action == asked:
        return ""
    if asked == UpgradeAction.FINISH:
        return f"{name} was finished, and can no longer be rolled back"
    if asked == UpgradeAction.ROLL_BACK:
        return f"a rollback of {name} was requested: start a new upgrade once it is complete"
    if is_closed(upgrade):
        return f"{name} has ended: {upgrade.status.message}"
    is_upgraded = upgrade.status.phase == UpgradePhase.UPGRADED and not is_active(upgrade)
    if action == UpgradeAction.FINISH and not is_upgraded:
        return f"{name} has not upgraded every machine: see `holdfast upgrade status`"
    return ""
