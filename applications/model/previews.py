"""The plan of a dry run, as the leader sends it and as a client reads it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import orjson

from holdfast.api.rpc.v1.applications_pb2 import PlannedObject
from holdfast.applications.model.records import ObjectChange

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReleasePlanReply


def object_of(change: ObjectChange, service: str | None) -> PlannedObject:
    """Return the message for a change. `service` is None for an object that is not described."""
    after = b"" if change.after == change.before else orjson.dumps(change.after)
    before = orjson.dumps(change.before)
    return PlannedObject(
        kind=change.kind, name=change.name, service=service, before=before, after=after
    )


def change_of(planned: PlannedObject) -> ObjectChange:
    """Return the change that a message stands for."""
    before = orjson.loads(planned.before)
    after = orjson.loads(planned.after) if planned.after else before
    return ObjectChange(planned.kind, planned.name, before, after, before)


def changes_of(plan: ReleasePlanReply) -> list[ObjectChange]:
    """Return the change of each object, in order. The plan must have been asked for its objects."""
    return [*map(change_of, plan.objects)]
