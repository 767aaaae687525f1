"""The ControllerRevisions of DaemonSets and StatefulSets, which `rollout undo` returns to.

There is one revision for each version of a workload's pod template. Its data is the same patch that
Kubernetes' controllers write, so kubectl can read it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import codec, selectors
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import configuration, owners, templates
from holdfast.api.values import names
from holdfast.control.controllers.ownership import OrphanIndex, find_adopters
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.updates import status_writes
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.ownership import PodOwner

RESOURCE = "controllerrevisions.apps"
LABEL = "controller-revision-hash"


class RevisionHistory(NamedTuple):
    """The ControllerRevisions of one workload."""

    current: CacheEntry | None
    """The revision of the present template, or None if it has not been created yet."""
    olds: list[CacheEntry]
    """All other revisions, oldest first."""

    @property
    def next_number(self) -> int:
        """Return the lowest revision number that is higher than those of all `olds`."""
        return 1 + max((old.message.revision for old in self.olds), default=0)


class RevisionAdopter:
    """Lets the workloads of one resource type adopt orphaned ControllerRevisions.

    A workload that was deleted with `--cascade=orphan` and created again must adopt its revisions
    before it reads its history. Otherwise it creates a revision with another hash for the same
    template, and replaces every pod.
    """

    def __init__(self, kind: str, resource: str) -> None:
        self._resource = resource
        self._orphans = OrphanIndex(RESOURCE)
        self._owner_event_handler = owner_event_handler(kind)

    def changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Handle a revision's update: return its owner, or the workloads that may adopt it."""
        if self._orphans.observe(update) and update.new is not None:
            return list(find_adopters(view, self._resource, update.new))
        return self._owner_event_handler(view, update)

    def adoptions(
        self, view: ClusterView, owner: PodOwner, name_filter: Callable[[str], bool] = bool
    ) -> list[WriteAction]:
        """Return writes that adopt the orphaned revisions that the owner's selector matches.

        `name_filter` filters the revisions by name. By default it accepts all of them.
        """
        selector = selectors.from_message(owner.message.spec.selector)
        return [
            WriteAction(owner.adopt(entry))
            for entry in self._orphans.in_namespace(view, owner.message.metadata.namespace)
            if name_filter(entry.key.name) and selector.matches(entry.message.metadata.labels)
        ][:WRITES_MAX]


def sync_revisions(view: ClusterView, owner: PodOwner) -> tuple[RevisionHistory, list[WriteAction]]:
    """Return a workload's revisions, and the writes that they need before any pod is touched."""
    workload = owner.message
    template, collisions = workload.spec.template, workload.status.collisionCount
    revisions = load(view, workload.metadata.uid, template)
    if revisions.current is None and has_name_collision(view, owner, template, collisions):
        status = copy_of(workload.status)
        status.collisionCount += 1
        return revisions, status_writes(owner.kind.resource, workload, status)
    return revisions, sync_current(owner, revisions, template, collisions)


def load(view: ClusterView, uid: str, template: core.PodTemplateSpec) -> RevisionHistory:
    """Return the revisions of the owner with this uid."""
    data = _revision_data(template)
    revisions = sorted(
        view.by_index(RESOURCE, "owner", uid), key=lambda entry: (entry.message.revision, entry.key)
    )
    # Several revisions may hold this template: an adopted one, and one that the owner created
    # later. Choose the last created, because the pods carry its hash.
    matching = (entry for entry in revisions if entry.message.data.raw == data)
    current = max(matching, key=lambda entry: entry.created, default=None)
    return RevisionHistory(current, [entry for entry in revisions if entry is not current])


def sync_current(
    owner: PodOwner, history: RevisionHistory, template: core.PodTemplateSpec, collisions: int
) -> list[WriteAction]:
    """Return the writes that make the present template the newest revision.

    `collisions` is the owner's `status.collisionCount`.
    """
    meta = owner.message.metadata
    if history.current is None:
        created = apps.ControllerRevision(revision=history.next_number)
        digest = _hash(template, collisions)
        created.metadata.name = name_of(meta.name, digest)
        created.metadata.namespace = meta.namespace
        created.metadata.labels.update(dict(template.metadata.labels))
        created.metadata.labels[LABEL] = digest
        created.metadata.ownerReferences.append(
            owners.controller_reference(owner.kind, owner.message)
        )
        created.metadata.annotations.update(configuration.change_cause(owner.message))
        created.data.raw = _revision_data(template)
        intent = Intent(IntentVerb.CREATE, RESOURCE, meta.namespace, created.metadata.name, created)
        return [WriteAction(intent)]
    if history.current.message.revision >= history.next_number:
        return []
    newer: apps.ControllerRevision = history.current.copy_message()
    newer.revision = history.next_number
    return [WriteAction(Intent.update_of(history.current, newer))]


def has_name_collision(
    view: ClusterView, owner: PodOwner, template: core.PodTemplateSpec, collisions: int
) -> bool:
    """Return whether another object has the name that the template's revision would get."""
    meta = owner.message.metadata
    name = name_of(meta.name, _hash(template, collisions))
    return view.get(RESOURCE, meta.namespace, name) is not None


def prune(
    history: RevisionHistory, live_hashes: Collection[str], history_limit: int
) -> list[WriteAction]:
    """Return the deletions that reduce the old revisions to `history_limit`, oldest first.

    Revisions whose hash is in `live_hashes` still have pods and are kept.
    """
    excess = max(0, len(history.olds) - history_limit)
    unused = [old for old in history.olds if hash_of(old) not in live_hashes]
    return [WriteAction(Intent.deletion_of(old)) for old in unused[:excess]]


def template_of(revision: apps.ControllerRevision) -> core.PodTemplateSpec:
    """Return the pod template stored in a revision."""
    tree = json.loads(revision.data.raw)["spec"]["template"]
    tree.pop("$patch", None)
    template: core.PodTemplateSpec = codec.from_json(core.PodTemplateSpec, tree)[0]
    return template


def hash_of(entry: CacheEntry) -> str:
    """Return the revision's hash, which its pods carry in the label `LABEL`."""
    return str(entry.message.metadata.labels.get(LABEL, ""))


def name_of(owner: str, digest: str) -> str:
    """Return a revision's name, shortening the owner's name if the result would be too long."""
    return f"{owner[: names.SUBDOMAIN_BYTES_MAX - len(digest) - 1]}-{digest}"


def owner_event_handler(kind: str) -> EventHandler:
    """Return an event handler that maps an object to its controlling owner of this kind."""

    def changed(_view: ClusterView, update: CacheUpdate) -> tuple[ReconcileKey, ...]:
        entry = update.entry
        owner = owners.controller_of(entry.message.metadata)
        if owner is None or owner.kind != kind:
            return ()
        return (ReconcileKey(entry.key.namespace, owner.name),)

    return changed


def _revision_data(template: core.PodTemplateSpec) -> bytes:
    tree = {"spec": {"template": {**codec.to_json(template), "$patch": "replace"}}}
    return json.dumps(tree, sort_keys=True, separators=(",", ":")).encode()


def _hash(template: core.PodTemplateSpec, collisions: int) -> str:
    stripped = copy_of(template)
    codec.normalize(stripped)
    return templates.hash(stripped, collisions)
