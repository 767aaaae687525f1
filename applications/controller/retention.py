"""Decides which releases, and which of the objects that they needed, are deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.controller import application_status, surroundings
from holdfast.applications.model import names, ownership, records
from holdfast.applications.model.records import ReleasePhase

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

UNUSED_S = 3600.0
"""How long a release without a number is kept, and a Secret that no release names yet."""
UNNUMBERED_MAX = 20
FINALIZER = "holdfast.dev/application"


class ExpiredObjects(NamedTuple):
    """The result of `expired`."""

    entries: list[CacheEntry]
    next_at: float | None
    """When the next one expires."""


def expired(
    view: ClusterView,
    releases: Sequence[CacheEntry[ApplicationRelease]],
    secrets: Sequence[CacheEntry[Secret]],
    now: float,
) -> ExpiredObjects:
    """Return what to delete of an application's releases and of their Secrets."""
    messages = [entry.message for entry in releases]
    history, is_idle = records.history(messages), all(map(records.is_finished, messages))
    protected = {each.metadata.uid for each in _protected(messages, history)}
    unnumbered = [each for each in releases if not each.message.status.number]
    deadlines: list[tuple[CacheEntry, float]] = []
    for entry in releases:
        if entry.message.metadata.uid not in protected:
            is_recent = entry in unnumbered[-UNNUMBERED_MAX:]
            deadlines.append((entry, is_recent * (entry.message.status.since.seconds + UNUSED_S)))
    staying = [each for each in messages if each.metadata.uid in protected]
    needed = {name for each in staying for name in _secrets_in_use(each, is_idle=is_idle)}
    named = {name for each in messages for name in _secrets_in_use(each, is_idle=False)}
    named.update(name for each in messages for name in each.spec.valueSecrets)
    for secret in secrets:
        if secret.key.name in named - needed:
            deadlines.append((secret, 0.0))
        elif secret.key.name not in needed and is_idle:
            deadlines.append((secret, secret.message.metadata.creationTimestamp.seconds + UNUSED_S))
    doomed = [entry for entry, at in deadlines if at <= now] + [*_of_commands(view, history)]
    return ExpiredObjects(
        [entry for entry in doomed if not entry.is_deleting],
        min((at for _, at in deadlines if at > now), default=None),
    )


def _protected(
    releases: Sequence[ApplicationRelease], history: Sequence[ApplicationRelease]
) -> Iterator[ApplicationRelease]:
    unfinished = [each for each in releases if not records.is_finished(each)]
    yield from unfinished
    yield from history[-records.KEPT_MAX :]
    yield from [each for each in history if each.status.phase == ReleasePhase.SUCCEEDED][-1:]
    targets = {each.spec.undo.target for each in unfinished}
    targets.update(each.status.fallback for each in history[-1:])
    for each in history:
        # A rollback requests the overrides of superseded releases again.
        may_repeat = each.status.phase == ReleasePhase.SUPERSEDED and each.spec.HasField(
            "overrides"
        )
        if each.status.number in targets or (may_repeat and unfinished):
            yield each
    if (written := application_status.written_release(releases)) is not None:
        yield written


def _secrets_in_use(release: ApplicationRelease, *, is_idle: bool) -> Iterator[str]:
    yield from release.status.recordSecrets
    may_repeat = release.status.phase == ReleasePhase.SUPERSEDED and not is_idle
    if may_repeat or not records.is_finished(release):
        yield from release.spec.valueSecrets


def _of_commands(view: ClusterView, history: Sequence[ApplicationRelease]) -> Iterator[CacheEntry]:
    """Yield what release commands needed. The Job of the last release stays if that has failed."""
    for release in filter(records.is_finished, history):
        is_examined = release is history[-1] and release.status.phase == ReleasePhase.FAILED
        resources = ["secrets", "configmaps"]
        if not is_examined:
            resources.append("jobs.batch")
        for resource in resources:
            yield from view.by_index(resource, "owner", release.metadata.uid)


def removable(view: ClusterView, application: Application) -> list[CacheEntry]:
    """Return the objects that go with a deleted Application, which are all but its data (I14)."""
    return [
        entry
        for key, entry in surroundings.entries_of(view, application.metadata.namespace).items()
        if key[0] != names.CLAIM and not entry.is_deleting
        if ownership.is_own(application.spec, key, entry.message)
        if key[0] != "Secret" or not key[1].endswith(names.variables_secret(""))
    ]


def is_being_removed(application: Application) -> bool:
    """Return whether an Application is deleted, and its objects are to go with it."""
    meta = application.metadata
    return meta.HasField("deletionTimestamp") and FINALIZER in meta.finalizers
