"""Turns the changes and the progress of a release into writes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from traceback import extract_tb
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.messages import copy_of
from holdfast.api.objects import owners
from holdfast.applications.controller.authorship import CONTROLLER, Access
from holdfast.applications.model import kinds, maintenance_marks, objects, ownership
from holdfast.applications.model.kinds import RELEASE_KIND
from holdfast.applications.model.service_workloads import has_ended
from holdfast.control.controllers.reconcile import Decision, WriteAction
from holdfast.control.registry.addresses import services as service_addresses
from holdfast.control.registry.intents import Intent, IntentVerb, Propagation
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationReleaseStatus,
        ApplicationSpec,
    )
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.applications.model.records import ObjectChange, ReleasePhase
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

MESSAGE_BYTES_MAX = 8000
POLL_S = 1.0
"""How often an unfinished release checks its deadlines."""

log = structlog.get_logger()


def with_phase(
    status: ApplicationReleaseStatus, phase: ReleasePhase, now: float, message: str | None = None
) -> ApplicationReleaseStatus:
    """Return a copy of a status in a phase that begins now. With None, its message stays."""
    result = copy_of(status)
    result.phase, result.since.seconds = phase, int(now)
    if message is not None:
        set_message(result, message)
    return result


def set_message(status: ApplicationReleaseStatus, message: str) -> None:
    """Replace the message of a copy of a status."""
    status.ClearField("message")
    if message:
        status.message = phrases.truncate(message, MESSAGE_BYTES_MAX)


def status_write(
    entry: CacheEntry[ApplicationRelease],
    status: ApplicationReleaseStatus,
    on_failure: Callable[[str], None] | None = None,
) -> WriteAction:
    """Return the write of a release's status, which fails if the release is gone."""
    intent = Intent.status_of(entry.key.resource, entry.message, status)
    return WriteAction(intent._replace(caller=CONTROLLER), on_failure=on_failure)


def progress(
    entry: CacheEntry[ApplicationRelease], status: ApplicationReleaseStatus, now: float
) -> Decision:
    """Return the decision that stores a status and goes on at once, or waits if it is the same."""
    if status == entry.message.status:
        return Decision(requeue_at=now + POLL_S)
    is_step = (status.phase, status.step) != (entry.message.status.phase, entry.message.status.step)
    return Decision([status_write(entry, status)], now if is_step else now + POLL_S)


def missing_secret(view: ClusterView, secrets: Sequence[Secret]) -> Intent | None:
    """Return the creation of the first part of a record that is not stored yet. Raises ApiError."""
    for secret in secrets:
        key = "secrets", secret.metadata.namespace, secret.metadata.name
        if (entry := view.get(*key)) is None:
            return Intent(IntentVerb.CREATE, *key, secret)
        if (entry.message.type, entry.message.data) != (secret.type, secret.data):
            raise ApiError(
                Reason.ALREADY_EXISTS, f'the Secret "{key[2]}" is in the way of its record'
            )
    return None


def access_of(change: ObjectChange) -> Iterator[Access]:
    """Yield the permissions that a change needs, also where it takes over an earlier one."""
    for before in (change.before, change.fallback):
        if before == change.after:
            continue
        is_replaced = before and change.after and objects.must_replace(before, change.after)
        if change.after is None or is_replaced:
            yield IntentVerb.DELETE, change.resource, change.name
        if change.after is not None:
            verb = IntentVerb.CREATE if before is None or is_replaced else IntentVerb.UPDATE
            yield verb, change.resource, change.name


def intent_of(
    change: ObjectChange, entry: CacheEntry | None, spec: ApplicationSpec, namespace: str
) -> Intent | None:
    """Return the next write of a change, which keeps all other edits, or None. Raises ApiError.

    The result is a deletion, although the object is to exist, if that must be replaced.
    """
    if change.before == change.after or (entry is None and change.after is None):
        return None
    if entry is None:
        assert change.after is not None
        message = objects.message_of(change.after, namespace)
        return Intent(IntentVerb.CREATE, change.resource, namespace, change.name, message)
    owner = owners.controller_of(entry.message.metadata)
    is_left_over = owner is not None and owner.kind == RELEASE_KIND
    if not (is_left_over or ownership.is_own(spec, change.key, entry.message)):
        if change.after is None:
            return None
        taken = f'{change.resource} "{change.name}" exists, but does not belong to the application'
        raise ApiError(Reason.ALREADY_EXISTS, taken)
    if change.after is None or is_left_over:
        return Intent.deletion_of(entry)
    if objects.must_replace(live := objects.tree_of(entry.message), change.after):
        is_idle = change.kind == "Job" and (entry.message.spec.suspend or has_ended(entry.message))
        if is_idle and objects.hands_over_files(live, change.after):
            return Intent.deletion_of(entry)._replace(propagation=Propagation.ORPHAN)
        return Intent.deletion_of(entry)
    updated = objects.updated(change, entry.message)
    return None if updated is None else Intent.update_of(entry, updated)


def store_writes_max(intent: Intent, entry: CacheEntry | None) -> int:
    """Return how many of a commit's writes an intent may take. A Service's addresses count too."""
    if intent.resource != "services":
        return 1
    return 1 + service_addresses.writes_max(intent.message, entry.message if entry else None)


def in_maintenance(view: ClusterView, release: ApplicationRelease, intent: Intent) -> Intent:
    """Let a new Ingress share the maintenance of its application, and return the same intent."""
    if (intent.verb, intent.resource) == (IntentVerb.CREATE, INGRESSES):
        entry = view.get(kinds.APPLICATIONS, release.metadata.namespace, release.spec.application)
        annotations = maintenance_marks.inherited(entry.message, intent.message) if entry else {}
        intent.message.metadata.annotations.update(annotations)
    return intent


def owned_by(release: ApplicationRelease, creation: Intent) -> Intent:
    """Let the object of a release command go with its release, and return the same intent."""
    meta = release.metadata
    creation.message.metadata.ownerReferences.add(
        apiVersion="holdfast.dev/v1",
        kind=RELEASE_KIND,
        name=meta.name,
        uid=meta.uid,
        controller=True,
    )
    return creation


@contextmanager
def as_api_error() -> Iterator[None]:
    """Turn a fault of the planner into an error of its release, which would otherwise never end.

    The exception's text stays out of the status and the log, because it may quote a value.
    """
    try:
        yield
    except ApiError:
        raise
    except Exception as error:
        frames = [f"{each.filename}:{each.lineno}" for each in extract_tb(error.__traceback__)]
        log.error("release not planned", error=type(error).__name__, frames=frames)
        message = f"the leader could not plan it, because of an internal {type(error).__name__}"
        raise ApiError(Reason.INTERNAL, message) from error
