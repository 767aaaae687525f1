"""The state metrics that kube-state-metrics lacks, which are served even if it is installed."""

from __future__ import annotations

from holdfast.control.monitoring.state import (
    cluster,
    federation,
    multicluster,
    placements,
    snapshots,
    volume_moves,
)

KINDS = (
    cluster.TLS_SECRETS,
    federation.MEMBERS,
    *multicluster.KINDS,
    placements.PLACEMENTS,
    snapshots.VOLUME_SNAPSHOTS,
    volume_moves.VOLUME_MOVES,
)
