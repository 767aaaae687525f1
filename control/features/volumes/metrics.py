"""The state metrics of VolumeMoves.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.volumes import moves
from holdfast.control.monitoring.state.samples import StateFamily, StateKind, number, one_of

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
