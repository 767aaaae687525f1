"""Recognize the services that a description has under a new name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
)
from holdfast.api.values.names import image_repository
from holdfast.applications.model.descriptions import code_of, written_volumes


def predecessors(previous: ApplicationSpec, spec: ApplicationSpec) -> dict[str, str]:
    """Return the former name of each service that was renamed.

    A new service succeeds one that has left, if no other has its code, command or volumes.
    """
    old = {service.name: service for service in previous.services}
    new = {service.name: service for service in spec.services}
    if not (left := old.keys() - new.keys()):
        return {}
    scores = {
        name: {other: _likeness(previous, old[other], spec, new[name]) for other in left}
        for name in sorted(new.keys() - old.keys())
    }
    found: dict[str, str] = {}
    # The closest likeness chooses first, so that a new service does not take another's place.
    while scores:
        name = max(scores, key=lambda name: max(scores[name].values(), default=0))
        likeness = scores.pop(name)
        best = [other for other in likeness if likeness[other] == max(likeness.values()) > 0]
        if len(best) == 1:
            found[name] = best[0]
            for others in scores.values():
                del others[best[0]]
    return found


def _likeness(
    previous: ApplicationSpec,
    old: ApplicationService,
    spec: ApplicationSpec,
    new: ApplicationService,
) -> int:
    same_code = code_of(previous, old) == code_of(spec, new)
    same_program = same_code or image_repository(old.image) == image_repository(new.image)
    same_data = bool(written_volumes(old) & written_volumes(new))
    same_hosts = bool({*old.http.hosts} & {*new.http.hosts})
    same_command = same_program and old.command == new.command
    return same_program + same_command + same_data + 2 * same_hosts
