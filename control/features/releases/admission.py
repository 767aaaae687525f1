"""Records who makes a release, and lets only the release controller change that or its state.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.errors import invalid
from holdfast.api.features.releases import records
from holdfast.api.features.releases.records import ReleasePhase, ReleaseState
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.release_marks import UNFINISHED
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret

_CONTROLLER = identity.for_controller(records.CONTROLLER)


def _prepare(new: Secret, old: Secret | None, context: RequestContext) -> None:
    if new.type != records.TYPE or context.caller == _CONTROLLER:
        return
    if old is not None:
        _keep_record(new, old)
        return
    release = records.read(new)
    if release is None or records.APPLICATION not in new.metadata.labels:
        errors = FieldErrors()
        errors.forbidden("type", "only `holdfast deploy` and `holdfast app` create releases")
        raise invalid("Secret", new.metadata.name, errors)
    state = release.state
    if context.caller.is_system_component and not state.is_finished:
        # A controller that copies Secrets, as a Placement's does, must not lend its permissions.
        state = state._replace(phase=ReleasePhase.FAILED, message="it is an unfinished copy")
    elif records.STATE not in new.metadata.annotations:
        state = ReleaseState(since=context.now)
    elif not state.is_finished:
        # A restored release must not run its command on data from another moment.
        message = "it was unfinished when the backup was taken"
        state = state._replace(phase=ReleasePhase.FAILED, message=message)
    if not state.is_finished or release.author is None:
        new.metadata.annotations.update({records.AUTHOR: records.encode_author(context.caller)})
    records.set_state(new, state)
    new.immutable = True


def _keep_record(new: Secret, old: Secret) -> None:
    for values, stored, keys in (
        (new.metadata.labels, old.metadata.labels, (records.APPLICATION, UNFINISHED)),
        (
            new.metadata.annotations,
            old.metadata.annotations,
            (records.INFO, records.STATE, records.AUTHOR),
        ),
    ):
        for key in keys:
            values.pop(key, None)
        values.update({key: stored[key] for key in keys if key in stored})


def register(admission: AdmissionRegistry) -> None:
    """Guard the Secrets that are releases."""
    admission.add_plugin(("secrets",), AdmissionPlugin(mutate=_prepare))
