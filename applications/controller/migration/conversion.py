"""Find the old applications of a namespace, and decide the writes that migrate each of them.

An application is migrated once its Application exists, which is written together with as many of
its releases as fit. What comes before that is only added, and what comes after it can be decided
again at any time.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.objects import applysets, conditions, old_releases, stable_addresses
from holdfast.api.objects.application_labels import SITES, application_in
from holdfast.api.objects.release_marks import APPLICATION, DESCRIBED
from holdfast.applications.controller.migration import (
    history,
    manifests,
    projects,
    sites,
    stored_plans,
)
from holdfast.applications.controller.migration.history import PastRelease
from holdfast.applications.model import (
    descriptions,
    kinds,
    layouts,
    names,
    objects,
    ownership,
    records,
)
from holdfast.applications.model.records import ObjectChange, ReleasePhase, ReleaseRecord
from holdfast.applications.model.requests import choose_object_name
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.commands import ATOMIC_BYTES_MAX

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.control.cache import CacheEntry

_PLACED_FROM = "holdfast.dev/placed-from"
_JOURNAL = "journal"
_JOB_ENDS = ("Complete", "Failed")


class NamespaceReader(Protocol):
    """The cache, or its view for another thread."""

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return an object's entry, or None."""

    def list(self, resource: str, namespace: str) -> Sequence[CacheEntry]:
        """Return the entries of a resource in a namespace."""


class OldApplication(NamedTuple):
    """A site or a project, with what an earlier Holdfast has stored of it."""

    namespace: str
    identity: api.ApplicationSpec
    """A spec with only the name and the layout."""
    object_name: str
    """The name that its Application has, or is to get."""
    is_migrated: bool
    entries: Mapping[names.ObjectName, CacheEntry]
    """Its objects."""
    secrets: Sequence[CacheEntry[Secret]]
    """Its old releases, and the journal of an interrupted `app undo --restore-data`."""

    @property
    def is_site(self) -> bool:
        """Whether it is a site."""
        return self.identity.layout == layouts.SITE

    @property
    def title(self) -> str:
        """Its kind and name, such as "site web"."""
        return layouts.of(self.identity).title


class ApplicationWrites(NamedTuple):
    """The writes that give an old application its Application."""

    records: Sequence[Intent]
    """The Secrets of the records. Their names come from their contents, so some may exist."""
    earlier: Sequence[Intent]
    """The oldest releases of a large application, for which `together` has no room."""
    together: Sequence[Intent]
    """The Application and its other releases, for one atomic commit."""


def find(view: NamespaceReader, namespace: str) -> list[OldApplication]:
    """Return a namespace's sites and projects, even if only data or old releases are left."""
    found: dict[tuple[str, str], dict[names.ObjectName, CacheEntry]] = {}
    for kind in names.API_VERSIONS:
        for entry in view.list(records.resource_of(kind), namespace):
            # A Placement would write its objects back, and deploys them from elsewhere.
            if (owner := application_in(entry.labels)) and _PLACED_FROM not in entry.labels:
                found.setdefault(owner, {})[kind, entry.key.name] = entry
    stored: dict[str, list[CacheEntry[Secret]]] = {}
    for entry in view.list("secrets", namespace):
        if (label := entry.labels.get(APPLICATION)) and _is_old(entry.message):
            stored.setdefault(label, []).append(entry)
    existing = {
        ownership.owner_of(entry.message.spec): entry.key.name
        for entry in view.list(kinds.APPLICATIONS, namespace)
    }
    result, taken = [], {*existing.values()}
    for owner in sorted(found, reverse=True):  # Of two namesakes, the site keeps the plain name.
        is_site = owner[0] == SITES
        name, entries = owner[1] if is_site else projects.name_of(owner[1]), found[owner]
        layout = layouts.site(name) if is_site else layouts.project(name)
        identity = api.ApplicationSpec(name=name, layout=layout.kind)
        variables = ownership.variables_key(identity, name)
        if is_site and (secret := view.get("secrets", namespace, variables[1])):
            entries[variables] = secret
        own = {k: e for k, e in entries.items() if ownership.is_own(identity, k, e.message)}
        object_name = existing.get(owner) or choose_object_name(layout, taken)
        needs_none = owner in existing or not any(map(_is_evidence, own.values()))
        taken.update(() if needs_none else (object_name,))
        secrets = stored.pop(name if is_site else names.release_label(name), ())
        result.append(OldApplication(namespace, identity, object_name, needs_none, own, secrets))
    for label, orphans in stored.items():
        identity = api.ApplicationSpec(name=label, layout=layouts.SITE)
        result.append(OldApplication(namespace, identity, label, True, {}, orphans))
    return result


def _is_old(secret: Secret) -> bool:
    is_journal = secret.type == records.DATA_RESTORE_TYPE and "last" in _journal_of(secret)
    return secret.type == old_releases.TYPE or is_journal


def _journal_of(secret: Secret) -> dict[str, object]:
    try:
        return dict(json.loads(secret.data.get(_JOURNAL, b"")))
    except stored_plans.DAMAGE:
        return {}


def _is_evidence(entry: CacheEntry) -> bool:
    """Return whether an object shows that its application runs, or has left data."""
    kind = entry.message.DESCRIPTOR.name
    is_variables = kind == "Secret" and entry.key.name.endswith(names.variables_secret(""))
    is_labelled = application_in(entry.labels) is not None
    return (
        is_labelled
        and not entry.is_deleting
        and (is_variables or kind in (*names.WORKLOADS, names.CLAIM))
    )


def convert(old: OldApplication, now: float) -> ApplicationWrites:
    """Return the writes for one that is not migrated. Raises ApiError or one of `DAMAGE`."""
    live = objects.trees_of({key: entry.message for key, entry in old.entries.items()})

    def read(trees: LiveTrees) -> ReleaseRecord:
        state = manifests.ReleasedObjects(old.namespace, old.identity.name, trees)
        if old.is_site:
            return sites.reconstruct(state)
        record = projects.reconstruct(state)
        lasting = filter(descriptions.is_lasting, record.description.spec.services)
        return record._replace(old_addresses=[service.name for service in lasting])

    is_running = any(kind in names.WORKLOADS for kind, _ in live)
    secrets = (entry.message for entry in old.secrets if entry.message.type == old_releases.TYPE)
    past = history.reconstruct(stored_plans.history(secrets) if is_running else (), live, read)
    application = api.Application()
    application.metadata.namespace, application.metadata.name = old.namespace, old.object_name
    current = next(each for each in reversed(past) if not each.is_rolled_back)
    application.spec.CopyFrom(current.record.description.spec)
    application.status.lastPhase = ReleasePhase.SUCCEEDED
    if original := manifests.ReleasedObjects(old.namespace, "", live).copied_from:
        application.status.copiedFrom = original
    if not application.spec.services:  # Only data is left of the project.
        return ApplicationWrites((), (), [_creation(kinds.APPLICATIONS, application)])
    stored, releases = [], []
    for release, record in _releases(past, application, now):
        if old.is_site and ("Deployment", old.identity.name) not in live:
            # The next deploy needs its volumes, but no undo can return to it.
            release.status.phase = ReleasePhase.SUPERSEDED
        parts, release.status.recordDigest = records.store(record, release)
        release.status.recordSecrets.extend(part.metadata.name for part in parts)
        stored += [_creation("secrets", part) for part in parts]
        releases.append(release)
    creations = [_creation(kinds.RELEASES, release) for release in releases]
    others = [_creation(kinds.APPLICATIONS, application), *_journal_writes(old, past)]
    first = next(
        (at for at in range(len(creations)) if _fit_one_commit([*others, *creations[at:]])),
        len(creations),
    )
    return ApplicationWrites(stored, creations[:first], [*others, *creations[first:]])


def _fit_one_commit(intents: Sequence[Intent]) -> bool:
    """Return whether some writes are small enough for one atomic commit.

    The managed fields may be as large as their object.
    """
    return 2 * sum(each.message.ByteSize() for each in intents) <= ATOMIC_BYTES_MAX * 0.9


def _releases(
    past: Sequence[PastRelease], application: api.Application, now: float
) -> Iterator[tuple[api.ApplicationRelease, ReleaseRecord]]:
    in_effect = 0
    for each, number in zip(past, history.numbers_of(past), strict=True):
        yield history.release_of(each, application, number, in_effect, now), each.record
        in_effect = in_effect if each.is_rolled_back else number


def _journal_writes(old: OldApplication, past: Sequence[PastRelease]) -> Iterator[Intent]:
    """Let `app undo --restore-data` complete what an earlier client has begun."""
    numbers = history.numbers_of(past)
    renumbered = {each.old.number: n for each, n in zip(past, numbers, strict=True) if each.old}
    for entry in old.secrets:
        if entry.message.type != records.DATA_RESTORE_TYPE:
            continue
        journal, secret = _journal_of(entry.message), entry.copy_message()
        del journal["last"]
        number = journal.get("number")
        journal["number"] = (
            renumbered.get(number, number) if number and isinstance(number, int) else numbers[0]
        )
        secret.data[_JOURNAL] = json.dumps(journal).encode()
        secret.metadata.labels[APPLICATION] = old.object_name
        if (name := records.data_restore_name(old.object_name)) == entry.key.name:
            yield Intent.update_of(entry, secret)
        else:
            secret.metadata.name, secret.metadata.resourceVersion = name, ""
            yield _creation("secrets", secret)


def _creation(resource: str, message: Secret | api.Application | api.ApplicationRelease) -> Intent:
    meta = message.metadata
    return Intent(IntentVerb.CREATE, resource, meta.namespace, meta.name, message)


def clean_up(view: NamespaceReader, old: OldApplication) -> list[Intent]:
    """Return the remaining writes for one that is migrated. Raises ApiError."""
    intents = []
    for key, entry in old.entries.items():
        if DESCRIBED in entry.message.metadata.annotations or entry.is_deleting:
            continue
        tree = objects.tree_of(entry.message)
        change = ObjectChange(*key, tree, manifests.modernized(tree), None)
        if change.after != tree and (updated := objects.updated(change, entry.message)):
            intents.append(Intent.update_of(entry, updated))
    name = names.object_name("compose", old.identity.name)
    parent = None if old.is_site else view.get("configmaps", old.namespace, name)
    if parent and parent.labels.get(applysets.ID) == applysets.id_of(
        name, old.namespace, "ConfigMap"
    ):
        intents.append(Intent.deletion_of(parent))
    running = _running_commands(view, old.namespace) if old.secrets else ()
    spent = (entry for entry in old.secrets if entry.message.metadata.uid not in running)
    return [*intents, *(Intent.deletion_of(entry) for entry in spent if not entry.is_deleting)]


def addressed_services(view: NamespaceReader, namespace: str) -> list[CacheEntry]:
    """Return the Services of any kind that claim to have a stable address."""
    key, services = stable_addresses.ALLOCATED_ANNOTATION, view.list("services", namespace)
    return [entry for entry in services if key in entry.message.metadata.annotations]


def _running_commands(view: NamespaceReader, namespace: str) -> Container[str]:
    """Return the UIDs of the unfinished Jobs' owners. Deleting a release would kill its command."""
    return {
        entry.owner
        for entry in view.list("jobs.batch", namespace)
        if not any(conditions.is_true(entry.message.status.conditions, end) for end in _JOB_ENDS)
    }
