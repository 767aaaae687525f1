"""Reports the built-in volumes about which a node's disk and the cluster disagree.

Either the cluster has gone back in time and forgotten a volume, or the disk has and lost writes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.volumes import moves
from holdfast.api.kinds.cells import duration
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, directories, forgotten
from holdfast.api.values.times import time_text
from holdfast.control.cache.indexes import NODE
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.storage.forgotten import RememberedVolume
    from holdfast.control.cache import CacheEntry


def diagnose_forgotten(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report each forgotten volume as a part of the cluster, because it is no object."""
    parts: dict[str, Diagnosis] = {}
    if not context.may("list", claims.VOLUMES):
        return parts
    for entry in context.cluster.list("nodes"):
        if forgotten.ANNOTATION not in entry.message.metadata.annotations:
            continue
        volumes = context.cluster.by_index(claims.VOLUMES, NODE, entry.key.name)
        for origin in forgotten.on_node(entry.message, (volume.message for volume in volumes)):
            if not _may_be_moving(context, origin):
                parts[f"{origin.directory}.{entry.key.name}"] = _diagnose(entry.key.name, origin)
    return parts


def _may_be_moving(context: DiagnosisContext, origin: RememberedVolume) -> bool:
    """Return whether it may be the old copy of a volume, which a move has yet to remove."""
    is_elsewhere = context.cluster.get(claims.VOLUMES, "", origin.directory) is not None
    return is_elsewhere and any(
        move.message.status.step for move in context.cluster.list(moves.RESOURCE)
    )


def _diagnose(node: str, origin: RememberedVolume) -> Diagnosis:
    diagnosis, volume = Diagnosis(), (origin.directory, "--node", node)
    cause = f"node {node} has the data of a volume that the cluster does not know"
    adopt = ["holdfast", "volume", "adopt", *volume]
    if origin.claim:
        cause += f": the claim {origin.namespace}/{origin.claim} used it"
        cause += f" until {time_text(origin.used_at)}" if origin.used_at else ""
        text = "give it back to that claim, whose pods are then replaced"
    else:
        adopt += ["--claim", origin.directory]
        text = "reserve it for a claim of the same name, to look at its files"
    discard = shell_line("holdfast", "volume", "discard", *volume, "--yes")
    diagnosis.report(
        "VolumeForgotten",
        cause,
        steps=[
            RecoveryStep(text, (shell_line(*adopt),)),
            RecoveryStep("if nobody needs it, discard it", (discard,), erases="its data"),
        ],
        label="Forgotten volume",
        is_quiet=not origin.claim,  # An earlier release may have retained it on request.
    )
    return diagnosis


def add_lost_writes(
    context: DiagnosisContext, entry: CacheEntry[core.PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    """Report a claim whose volume has gone back in time, until somebody acknowledges that."""
    volume = context.cluster.get(claims.VOLUMES, "", entry.message.spec.volumeName)
    if volume is None or not claims.refers_to(volume.message, entry.message):
        return
    if (period := directories.lost_period(volume.message)) is None:
        return
    restored_to, last_used_at = period
    removal = ("holdfast", "annotate", f"pv/{volume.key.name}", f"{directories.REWOUND}-")
    diagnosis.report(
        "VolumeRewound",
        f"its data has gone back in time by about {duration(last_used_at - restored_to)}, because "
        f"the disk of node {node_of(volume.message)} was restored: what was written between about "
        f"{time_text(restored_to)} and {time_text(last_used_at)} is missing",
        steps=[
            RecoveryStep(
                "restore a newer backup if you have one, and then end this report",
                (shell_line(*removal),),
            )
        ],
        since=last_used_at,
        label="Gone back in time",
        blocks=False,
        topic="rewound",
    )
