"""Writes the records of a supervised rollout to ReplicaSets and ControllerRevisions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import rollouts
from holdfast.api.rollout import status
from holdfast.control.controllers import history
from holdfast.control.controllers.reconcile import WriteAction
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.objects.rollouts import RevisionRecord
    from holdfast.control.cache import CacheEntry


def number_of(revision: CacheEntry) -> int:
    """Return the number that `rollout history` shows."""
    if revision.key.resource == history.RESOURCE:
        return int(revision.message.revision)
    return status.revision_of(revision.message)


def annotate(
    revision: CacheEntry, record: RevisionRecord | None, percent: int | None, number: int = 0
) -> list[WriteAction]:
    """Return the write, if one is needed, that sets a revision's record and share of requests.

    None removes them. A `number` renumbers the revision.
    """
    values = {
        rollouts.RECORD: None if record is None else record.encode(),
        rollouts.CANARY_TRAFFIC: None if percent is None else str(percent),
    }
    annotations = revision.message.metadata.annotations
    if not number and all(annotations.get(key) == value for key, value in values.items()):
        return []
    changed = revision.copy_message()
    for key, value in values.items():
        if value is None:
            changed.metadata.annotations.pop(key, None)
        else:
            changed.metadata.annotations[key] = value
    if number and revision.key.resource == history.RESOURCE:
        changed.revision = number
    elif number:
        changed.metadata.annotations[status.REVISION] = str(number)
    return [WriteAction(Intent.update_of(revision, changed))]


def remove_action(workload: CacheEntry) -> WriteAction:
    """Return the write that removes a workload's action annotation."""
    changed = workload.copy_message()
    changed.metadata.annotations.pop(rollouts.ACTION, None)
    return WriteAction(Intent.update_of(workload, changed))
