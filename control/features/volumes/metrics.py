"""The state metrics of VolumeMoves and VolumeSnapshots."""

from __future__ import annotations

from holdfast.api.features.volumes import moves
from holdfast.api.features.volumes.snapshots import SNAPSHOTS, read_snapshot
from holdfast.control.monitoring.state.samples import (
    CREATED,
    StateFamily,
    StateKind,
    number,
    one_of,
)

VOLUME_MOVES = StateKind(
    moves.RESOURCE,
    "holdfast_volumemove",
    "volumemove",
    (
        one_of("status_phase", "phase", "status.phase", [*map(str, moves.MovePhase)]),
        number("size_bytes", "status.totalBytes"),
        number("sent_bytes_total", "status.sentBytes"),
        StateFamily(
            "waiting",
            "1 while something keeps a move or its cleanup from advancing.",
            lambda move: (("", int(bool(moves.waiting_message(move)))),),
        ),
    ),
)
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


def register(kinds: list[StateKind]) -> None:
    """Add the kinds to /metrics/state."""
    kinds += [VOLUME_SNAPSHOTS, VOLUME_MOVES]
