"""Decide what `compose watch` has yet to do in each pod of a service.

A container keeps its files as long as its pod exists, but a new pod begins with its image's. So the
ledger remembers every change since the last build, and gives a new pod all of them. Only a running
container can receive files. One that a file keeps crashing is therefore replaced by a new pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.watch_rules import WatchHook, WatchRule

PATHS_MAX = 100_000
"""The most changed paths that are waiting, or that are remembered for one service."""


class SyncStep(NamedTuple):
    """What to do in one container, in this order."""

    files: Mapping[str, str]
    """The path on this machine for each in the container. What is missing here is removed there."""
    restarts: bool
    hooks: Sequence[WatchHook]


class _Change(NamedTuple):
    batch: int
    is_initial: bool
    """Whether it is only copied, without its rule's restart or command."""


class SyncLedger:
    """The changed files of one service, and how far each of its pods has got.

    Batches are numbered from 1. Pods are named by their UIDs.
    """

    def __init__(self) -> None:
        self._batch = 0
        self._changes: dict[tuple[WatchRule, str], _Change] = {}
        self._synced: dict[str, int] = {}  # the last batch that each pod has got
        self._replaced_at = 0  # the last batch for which crashing pods were replaced

    def __bool__(self) -> bool:
        """Return whether a new pod would need anything."""
        return bool(self._changes)

    def record(self, changes: Iterable[tuple[WatchRule, str]], *, is_initial: bool = False) -> None:
        """Add a batch of paths, each with a rule that syncs it. Raises ApiError for too many."""
        self._batch += 1
        self._changes |= dict.fromkeys(changes, _Change(self._batch, is_initial))
        if len(self._changes) > PATHS_MAX:
            raise too_many_paths()

    def step_for(self, pod: str) -> SyncStep:
        """Return what a pod lacks."""
        since = self._synced.get(pod, 0)
        due = {key: change for key, change in self._changes.items() if change.batch > since}
        acting = [rule for (rule, _), change in due.items() if not change.is_initial]
        # The pod that it replaces would have read the files at its next start.
        is_replacement = since < self._replaced_at
        return SyncStep(
            {rule.target_of(path): path for rule, path in due},
            restarts=is_replacement or any(r.action.restarts_after_sync for r in acting),
            hooks=[*dict.fromkeys(rule.hook for rule in acting if rule.hook)],
        )

    def mark_synced(self, pod: str) -> None:
        """Note that a pod has got the files of its step."""
        self._synced[pod] = self._batch

    def take_replacement(self, crashing: Collection[str]) -> bool:
        """Return whether to replace pods that keep exiting. That is true once for each batch."""
        is_wanted = any(0 < self._synced.get(pod, 0) < self._batch for pod in crashing)
        if is_wanted := is_wanted and self._replaced_at < self._batch:
            self._replaced_at = self._batch
        return is_wanted

    def keep_only(self, pods: Collection[str]) -> None:
        """Forget the pods that are gone."""
        self._synced = {pod: batch for pod, batch in self._synced.items() if pod in pods}


def too_many_paths() -> ApiError:
    """Return the error for more than PATHS_MAX changes."""
    message = f"more than {PATHS_MAX} watched files have changed: list some under `ignore`"
    return ApiError(Reason.TOO_LARGE, message)
