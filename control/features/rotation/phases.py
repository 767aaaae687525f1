"""The phases of a rotation, and what the store holds in each.

    CA            trusted    signs clients   signs servers   ends when
    Preparing     old        old             old             all control nodes have the new key
    Trusting      both       old             old             all control nodes have saved that
    Reissuing     both       new             old             all nodes have renewed
    Overlapping   both       new             old             pods, users and peers have caught up
    Switching     both       new             new             all control nodes have saved that
    Retiring      new        new             new             all machines have dropped the old CA
    Reencrypting  new        new             new             no value needs the old CA's key

Whoever holds the state of one row can talk to whoever holds that of the next. Each step is one
atomic commit of the phase and the keys, so any leader can continue from the store.

The new CA is not cross-signed, because existing CAs have a path length of 0, which rules out an
intermediate for Go's clients.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.rotation import rotations
from holdfast.api.features.rotation.rotations import RotatedKey, RotationPhase
from holdfast.api.rpc.v1.rotation_pb2 import KeyRotation, RotateRequest
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.access.trust import TrustBundle
    from holdfast.control.store.formats import RowLookup

RESOURCE = "~rotations"
ORDER: dict[str, tuple[str, ...]] = {
    RotatedKey.CA: tuple(RotationPhase),
    RotatedKey.TOKENS: (
        RotationPhase.PREPARING,
        RotationPhase.REISSUING,
        RotationPhase.OVERLAPPING,
        RotationPhase.RETIRING,
        RotationPhase.COMPLETED,
    ),
}


def row_key(key: str) -> Key:
    """Return the row of a key's latest rotation."""
    return Key(RESOURCE, "", str(key))


def stored(view: RowLookup) -> list[KeyRotation]:
    """Return the latest rotation of each key that has had one."""
    entries = (view.get(*row_key(key)) for key in ORDER)
    return [KeyRotation.FromString(entry.data) for entry in entries if entry]


def in_progress(view: RowLookup) -> dict[str, KeyRotation]:
    """Return the rotations that are not completed, by their key."""
    return {item.key: item for item in stored(view) if item.phase != RotationPhase.COMPLETED}


def validate(request: RotateRequest) -> None:
    """Raise ApiError (BadRequest) for an invalid request."""
    if (skippable := rotations.SKIPPABLE.get(request.key)) is None:
        message = f"key must be one of {', '.join(RotatedKey)}"
    elif request.key not in ORDER and (request.skip or request.HasField("overlap_s")):
        message = "skip and overlap_s do not apply to the encryption key"
    elif not set(request.skip) <= set(skippable):
        message = f"skip can only name {', '.join(skippable)}"
    elif not 0 <= request.overlap_s <= rotations.OVERLAP_S_MAX:
        message = "overlap_s must be from 0 to 365 days"
    else:
        return
    raise ApiError(Reason.BAD_REQUEST, message)


def requested(current: KeyRotation | None, request: RotateRequest, now: float) -> KeyRotation:
    """Return the `current` rotation with the options of a valid request, or else a new one."""
    rotation = KeyRotation(key=request.key, phase=RotationPhase.PREPARING)
    rotation.started_at_s = rotation.phase_since_s = int(now)
    rotation.overlap_s = rotations.OVERLAP_S_DEFAULT
    if current is not None:
        rotation.CopyFrom(current)
    if request.HasField("overlap_s"):
        rotation.overlap_s = request.overlap_s
    rotation.skip[:] = sorted({*rotation.skip, *request.skip})
    return rotation


def advanced(rotation: KeyRotation, now: float, revision: int) -> KeyRotation:
    """Return a rotation in its next phase."""
    order, following = ORDER[rotation.key], KeyRotation()
    following.CopyFrom(rotation)
    following.phase = order[order.index(rotation.phase) + 1]
    following.phase_since_s, following.phase_revision = int(now), revision
    return following


def bundle_for(phase: str, before: TrustBundle) -> TrustBundle | None:
    """Return the bundle with which a phase after Trusting begins, or None if it stays the same."""
    first, last = before.certificates[0], before.certificates[-1]
    match phase:
        case RotationPhase.REISSUING:
            return before.successor((first, last), last)
        case RotationPhase.SWITCHING:
            return before.successor((last, first), last)
        case RotationPhase.RETIRING:
            return before.successor((first,), first)
    return None
