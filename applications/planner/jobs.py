"""Decide which Jobs a release leaves alone. Writing a Job runs it again.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.applications.model import names, objects, stops

if TYPE_CHECKING:
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ObjectChange
    from holdfast.applications.planner.compilation import RecordedObjects
    from holdfast.applications.planner.inputs import PlanInputs

_COMPLETE, _FAILED = "Complete", "Failed"


def kept(
    inputs: PlanInputs,
    described: RecordedObjects,
    wanted: Mapping[ObjectName, ObjectChange],
    *,
    is_idle: bool,
) -> dict[ObjectName, ObjectChange]:
    """Return empty changes for the unchanged Jobs that still run, or that need not be repeated.

    `is_idle` says that the release changes nothing but Jobs. Finished Jobs are then repeated only
    if the policy says so, or if any Job has changed or failed.
    """
    written = [
        change
        for change in wanted.values()
        if change.kind == "Job" and change.after is not None and change.after is not change.before
    ]
    ends = {
        change.key: _end_of(inputs.observed, change.key)
        for change in written
        if _is_same(change) and not inputs.policy.of(described[change.key].service).is_recreated
    }
    is_settled = is_idle and len(ends) == len(written) and _FAILED not in ends.values()
    repeats = inputs.policy.repeats_jobs or not is_settled
    return {
        key: wanted[key]._replace(after=wanted[key].before)
        for key, end in ends.items()
        if not (end and repeats)
    }


def _is_same(change: ObjectChange) -> bool:
    """Return whether a Job exists, was not stopped, and would do the same work again."""
    if change.before is None or stops.remembered(change.before) is not None:
        return False
    old, new = (objects.annotations_of(tree or {}) for tree in (change.before, change.after))
    return old.get(names.DIGEST_ANNOTATION) == new.get(names.DIGEST_ANNOTATION)


def _end_of(observed: ObservedApplication, job: ObjectName) -> str:
    """Return the condition with which a Job has ended, or "" if it has not."""
    held = (each.type for each in observed.status_of(job).conditions if each.status == "True")
    return next((condition for condition in held if condition in (_COMPLETE, _FAILED)), "")
