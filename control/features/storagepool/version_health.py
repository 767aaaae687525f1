"""Reports the differences between the versions of Ceph on the pool's nodes.

An upgrade takes one machine at a time, so releases that work together raise no alert.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.storagepool import describe, disruption, releases
from holdfast.api.features.storagepool.releases import release_of
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolNodeStatus, StoragePool

TOPIC = "versions"


def obstacles(pool: StoragePool) -> dict[str, str]:
    """Return the nodes whose installed Ceph cannot serve the pool, each with the reason."""
    nodes = _members(pool)
    running = {node.name: node.runningVersion or node.installedVersion for node in nodes}
    required = releases.pool_release(pool.status, running)
    return {
        n.name: why
        for n in nodes
        if (why := releases.obstacle(n.name, n.installedVersion, required))
    }


def check(context: DiagnosisContext, pool: StoragePool, diagnosis: Diagnosis) -> None:
    """Add the most serious difference to the pool's diagnosis."""
    nodes = [node for node in _members(pool) if node.runningVersion and node.installedVersion]
    newest = max((release_of(node.runningVersion) for node in nodes), default=0)
    if found := obstacles(pool):
        hint = f"install a release of Ceph that the pool accepts on {format_names(found)}"
        cause = next(iter(found.values()))
        diagnosis.report("EngineVersionUnsupported", cause, hint, topic=TOPIC, blocks=False)
    elif outdated := [node for node in nodes if node.runningVersion != node.installedVersion]:
        _report_outdated(context, outdated, diagnosis)
    elif behind := [node.name for node in nodes if release_of(node.runningVersion) < newest]:
        diagnosis.report(
            "EngineVersionsDiffer",
            f"its nodes run different releases of Ceph: {describe.versions_text(pool)}",
            f"upgrade the operating system of {format_names(behind)}, one machine at a time",
            topic=TOPIC,
            blocks=False,
            is_quiet=True,
        )


def _report_outdated(
    context: DiagnosisContext, nodes: Sequence[PoolNodeStatus], diagnosis: Diagnosis
) -> None:
    """Report servers that run replaced programs. Within one release, that is only a notice."""
    upgraded = [n for n in nodes if release_of(n.runningVersion) != release_of(n.installedVersion)]
    first, *_ = nodes = upgraded or nodes
    idle = [
        node.name
        for node in nodes
        if any(applies(context, node.name) for applies in context.rules.rebootable)
    ]
    text = "reboot once the packages' upgrade has finished"
    diagnosis.report(
        "EngineRestartNeeded",
        f"{first.name} has Ceph {first.installedVersion}, but still runs {first.runningVersion}",
        "" if idle else "the new version runs after the machine's next reboot",
        steps=[RecoveryStep(text, (shell_line("holdfast", "reboot", *idle),))] if idle else [],
        state=ProblemState.LASTING if upgraded else ProblemState.NOTICE,
        topic=TOPIC,
        blocks=False,
        is_quiet=True,
    )


def _members(pool: StoragePool) -> list[PoolNodeStatus]:
    names = disruption.members(pool)
    return [node for node in pool.status.nodes if node.name in names]
