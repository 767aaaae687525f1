"""The health rule of ClusterUpgrades: those that failed, are stuck, or were never finished.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import UpgradePhase
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store import formats
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
    from holdfast.control.cache import CacheEntry

UNFINISHED_S = 7 * 86400.0
"""How long a new data format may wait for `holdfast upgrade finish` before that is a problem."""


def register(rules: HealthRules) -> None:
    """Add the rule."""
    rules.add(upgrades.RESOURCE, diagnose, condition=None)


def diagnose(context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Report what an upgrade waits for, or why it has stopped."""
    upgrade: ClusterUpgrade = entry.message
    status, message = upgrade.status, upgrade.status.message or "it has not started"
    since = status.lastProgressTime.seconds or upgrade.metadata.creationTimestamp.seconds
    diagnosis = Diagnosis(summary=message)
    if upgrades.is_active(upgrade):
        diagnosis.progress = message
        if context.now >= since + machines.OVERDUE_S:
            diagnosis.report(
                "UpgradeStuck",
                f"it makes no progress: {message}",
                "repair the machine, or run `holdfast upgrade resume --skip NODE`",
                "holdfast upgrade status",
                since=since,
                origins=tuple(Key("nodes", "", name) for name in status.currentMachines),
            )
    elif status.phase == UpgradePhase.FAILED:
        diagnosis.report(
            "UpgradeFailed",
            f"it has stopped: {message}",
            steps=[
                RecoveryStep("fix the cause, and continue", ("holdfast upgrade resume",)),
                RecoveryStep("give the upgrade up", ("holdfast upgrade rollback",)),
            ],
            state=ProblemState.FAILED,
            since=since,
        )
    elif _withholds_format(context, upgrade):
        is_late = context.now >= since + UNFINISHED_S
        diagnosis.report(
            "UpgradeUnfinished",
            f"it is not finished, so the features of data format {upgrade.spec.dataFormat} are "
            "unavailable",
            steps=[
                RecoveryStep(
                    "if the release works for you, raise the format",
                    ("holdfast upgrade finish",),
                    erases="the way back to the previous release",
                )
            ],
            state=ProblemState.LASTING if is_late else ProblemState.NOTICE,
            since=since,
            blocks=False,
        )
    return diagnosis


def _withholds_format(context: DiagnosisContext, upgrade: ClusterUpgrade) -> bool:
    """Return whether only `finish` is missing. That can also be so for an abandoned upgrade."""
    if upgrade.spec.dataFormat <= formats.in_view(context.cluster):
        return False
    entries = context.cluster.list(machines.RESOURCE)
    running = {each.message.status.controlRelease for each in entries} - {""}
    return running == {upgrade.spec.release} and upgrades.holds_format([upgrade], running)
