"""Read the releases of Holdfast 0.4.0, and take their changes back.

Such a release is a Secret. Its annotations have its number and state, and its data has the steps,
with each object before and after.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import lzma
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import codec
from holdfast.api.authentication.v1.authentication_pb2 import UserInfo
from holdfast.api.errors import ApiError
from holdfast.applications.model import objects, records
from holdfast.applications.model.merge import merge
from holdfast.applications.model.names import API_VERSIONS, CLAIM
from holdfast.applications.model.records import ObjectChange, PlannedStep, ReleasePhase, StepPurpose

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.applications.model.changes import LiveTrees

INFO = "holdfast.dev/release-info"
STATE = "holdfast.dev/release-state"
AUTHOR = "holdfast.dev/release-author"
DAMAGE = (ValueError, TypeError, LookupError, AttributeError, RecursionError, OverflowError)
"""What data of an unexpected shape raises. Everyone who may write a Secret could store it."""

_PLAN_BYTES_MAX = 8 << 20
_DECODER_BYTES_MAX = 16 << 20
_NUMBER_MAX = 1 << 30
_ENDS = (ReleasePhase.SUCCEEDED, ReleasePhase.FAILED, ReleasePhase.SUPERSEDED)


class OldPlan(NamedTuple):
    """All that an old release did."""

    steps: Sequence[PlannedStep]
    is_first: bool
    """Whether nothing had served before it."""


class OldRelease(NamedTuple):
    """An old release."""

    secret: Secret
    number: int
    summary: str
    commit: str
    author: UserInfo
    phase: ReleasePhase
    """Succeeded, Failed or Superseded."""
    is_interrupted: bool
    """Whether it has failed because nothing carried it on. What it had written is still there."""
    step: int
    """The index of the step in which it has ended."""
    since: int
    """When it has ended, in Unix seconds."""
    message: str
    backup: str

    def plan(self) -> OldPlan | None:
        """Decode the plan. Returns None if it is damaged, or was too large to keep."""
        decompressor = lzma.LZMADecompressor(memlimit=_DECODER_BYTES_MAX)
        try:
            text = decompressor.decompress(self.secret.data.get("plan", b""), _PLAN_BYTES_MAX)
            steps, is_first = json.loads(text)
            return OldPlan([_decode_step(*step) for step in steps], bool(is_first))
        except (*DAMAGE, ApiError, lzma.LZMAError):
            return None


def read(secret: Secret) -> OldRelease | None:
    """Return the release in a Secret, or None if it is not a valid one."""
    annotations = secret.metadata.annotations
    try:
        info, state = (
            json.loads(annotations.get(INFO, "")),
            json.loads(annotations.get(STATE, "{}")),
        )
        is_finished = state.get("phase") in _ENDS
        release = OldRelease(
            secret,
            int(info["number"]),
            str(info.get("summary", "")),
            str(info.get("commit", "")),
            codec.from_json(UserInfo, json.loads(annotations.get(AUTHOR, "{}")))[0],
            ReleasePhase(state["phase"]) if is_finished else ReleasePhase.FAILED,
            not is_finished or bool(state.get("is_interrupted")),
            int(state.get("step", 0)),
            int(state.get("since", 0)) or secret.metadata.creationTimestamp.seconds,
            str(state.get("message", "")),
            str(state.get("backup", "")),
        )
    except (*DAMAGE, ApiError):
        return None
    is_valid = 0 < release.number < _NUMBER_MAX and 0 <= release.since < 1 << 36
    return release if is_valid else None


def history(secrets: Iterable[Secret]) -> list[OldRelease]:
    """Return the releases among one application's Secrets, oldest first."""
    found = {release.number: release for release in filter(None, map(read, secrets))}
    return [found[number] for number in sorted(found)]


def taken_back(plan: OldPlan, state: LiveTrees) -> LiveTrees:
    """Return the objects as they would be without a plan, and with the edits since."""
    changes = records.lasting_changes(plan.steps)
    return _changed(state, (c._replace(before=c.after, after=c.fallback) for c in changes))


def carried_out(plan: OldPlan, state: LiveTrees) -> LiveTrees:
    """Return the objects as they would be if a plan had not been rolled back."""
    changes = records.lasting_changes(plan.steps)
    return _changed(state, (change._replace(before=change.fallback) for change in changes))


def _changed(state: LiveTrees, changes: Iterable[ObjectChange]) -> LiveTrees:
    """Claims and Jobs stay as they are, as in an undo, and so does what a user has deleted."""
    trees = dict(state)
    for change in changes:
        if change.kind in (CLAIM, "Job"):
            continue
        if change.after is None:
            trees.pop(change.key, None)
        elif change.key in trees:
            trees[change.key] = merge(change.before or {}, change.after, trees[change.key]).tree
        elif change.before is None:
            trees[change.key] = change.after
    return trees


def _decode_step(purpose: str, changes: list[Any], awaited: list[Any]) -> PlannedStep:
    decoded = []
    for kind, name, *sides in changes:
        before, after, fallback = trees = [tree and objects.normalized(tree) for tree in sides]
        for tree in filter(None, trees):
            if (API_VERSIONS[kind], kind, name) != (
                tree["apiVersion"],
                tree["kind"],
                tree["metadata"]["name"],
            ):
                raise ValueError("an object is not the one that its change names")
        decoded.append(ObjectChange(kind, name, before, after, fallback))
    return PlannedStep(StepPurpose(purpose), "", decoded, [(str(k), str(n)) for k, n in awaited])
