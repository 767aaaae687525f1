"""The state metrics of VolumeSnapshots, which kube-state-metrics does not have."""

from __future__ import annotations

from holdfast.api.features.volumes.snapshots import SNAPSHOTS, read_snapshot
from holdfast.control.monitoring.state.samples import CREATED, StateFamily, StateKind

VOLUME_SNAPSHOTS = StateKind(
    SNAPSHOTS,
    "holdfast_volumesnapshot",
    "volumesnapshot",
    (
        CREATED,
        StateFamily(
            "ready",
            "1 if the snapshot is ready to use.",
            lambda message: (("", int(read_snapshot(message).is_ready)),),
        ),
        StateFamily(
            "failed",
            "1 if the snapshot's status has an error.",
            lambda message: (("", int(bool(read_snapshot(message).error))),),
        ),
    ),
)
