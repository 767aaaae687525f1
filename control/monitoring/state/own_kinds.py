"""The state metrics that kube-state-metrics lacks, which are served even if it is installed."""

from __future__ import annotations

from holdfast.control.features.federation import metrics as federation
from holdfast.control.features.federation.multicluster import metrics as multicluster
from holdfast.control.features.federation.placement import metrics as placements
from holdfast.control.features.volumes import metrics as volume_moves
from holdfast.control.features.volumes.snapshots import metrics as snapshots
from holdfast.control.monitoring.state import cluster

KINDS = (
    cluster.TLS_SECRETS,
    federation.MEMBERS,
    *multicluster.KINDS,
    placements.PLACEMENTS,
    snapshots.VOLUME_SNAPSHOTS,
    volume_moves.VOLUME_MOVES,
)
