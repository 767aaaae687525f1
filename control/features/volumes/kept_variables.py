"""Keeps an application's stored variables for as long as one of its volumes can be taken back.

They may hold the only key to the data. A namespace's objects are deleted in any order, so the copy
is made beforehand: a Secret in kube-system follows the variables while the volume has its claim,
and stays as it is afterwards. An adoption gives them back, but only to a namespace of that name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.objects import application_labels
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.rules.configs import DATA_BYTES_MAX
from holdfast.api.objects.storage import claims, deleted
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.volumes import deleted_volumes
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolume, PersistentVolumeClaim
    from holdfast.control.cache import CacheEntry, CacheUpdate

NAMESPACE = "kube-system"
ORIGIN = "holdfast.dev/variables-origin"
"""On a copy: the volume that it is kept with, and the Secret that it was made from."""
MISSING_SINCE = "holdfast.dev/volume-missing-since"
"""On a copy: when its volume was first listed nowhere, in Unix seconds."""
RECHECK_S = 300
"""How often a copy's deleted volume is looked for, and how long it may be listed nowhere.

It is unlisted for a moment between the end of its object and the storage pool's next report.
"""
_SECRETS = "secrets"
_STORED_SUFFIXES = (application_labels.STORED_SUFFIX, f".site{application_labels.VARIABLES_SUFFIX}")


class _Origin(NamedTuple):
    """The value of `ORIGIN`, whose parts are separated by spaces."""

    volume: str = ""
    handle: str = ""
    namespace: str = ""
    secret: str = ""
    labels: str = ""
    """Those of the Secret, as in "a=1,b=2". On the copy, they would make it an application's."""


class VariablesReturn(NamedTuple):
    """What an adoption does with the variables that were kept with its volume."""

    intents: Sequence[Intent] = ()
    restored: Sequence[str] = ()
    """The names that are stored again."""
    withheld: Sequence[str] = ()
    """The names that are not, because they have other values by now."""
    secret: str = ""
    """The Secret beside the claim that gets the earlier values of those."""


class VariablesKeeper:
    """Writes and deletes the copies. A key names a PersistentVolume, or a copy in its namespace."""

    name = "volume-variables"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.VOLUMES: _volume_changed,
            claims.CLAIMS: _claim_changed,
            _SECRETS: _secret_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Bring a volume's copy up to date, or delete a copy whose volume is gone."""
        if key.namespace:
            copy = view.get(_SECRETS, key.namespace, key.name)
            return NOTHING if copy is None else _expire(view, copy, now)
        volume = view.get(claims.VOLUMES, "", key.name)
        return NOTHING if volume is None else _follow(view, volume.message)


def plan_return(
    view: ClusterView, record: deleted.DeletionRecord, claim: PersistentVolumeClaim
) -> VariablesReturn:
    """Return the writes that give a volume's variables back. They replace no stored value."""
    namespace = claim.metadata.namespace
    if (copy := view.get(_SECRETS, NAMESPACE, _copy_name(record.handle, namespace))) is None:
        return VariablesReturn()
    origin, kept = _origin_of(copy.message), dict(copy.message.data)
    stored = Secret(type="Opaque")
    stored.metadata.namespace, stored.metadata.name = namespace, origin.secret
    deleted.restore_labels(stored.metadata, origin.labels)
    live = view.get(_SECRETS, namespace, origin.secret)
    present = dict(live.message.data) if live else {}
    restored = {name: value for name, value in kept.items() if name not in present}
    is_foreign = live is not None and _owner(live.message) != _owner(stored)
    if is_foreign or sum(map(len, (present | restored).values())) > DATA_BYTES_MAX:
        restored = {}
    withheld = {name: kept[name] for name in kept if (present | restored).get(name) != kept[name]}
    earlier = Secret(type="Opaque", data=withheld)
    earlier.metadata.namespace, earlier.metadata.name = namespace, f"{record.name}-variables"
    earlier.metadata.ownerReferences.add(
        apiVersion="v1",
        kind="PersistentVolumeClaim",
        name=claim.metadata.name,
        uid=claim.metadata.uid,
    )
    stored.data.update(restored)
    intents = [_merged(view, each) for each in (stored, earlier) if each.data]
    name = earlier.metadata.name if withheld else ""
    return VariablesReturn(intents, sorted(restored), sorted(withheld), name)


def _merged(view: ClusterView, secret: Secret) -> Intent:
    """Return the write that creates a Secret, or adds its data to the one that exists."""
    namespace, name = secret.metadata.namespace, secret.metadata.name
    if (live := view.get(_SECRETS, namespace, name)) is None:
        return Intent(IntentVerb.CREATE, _SECRETS, namespace, name, secret)
    changed = live.copy_message()
    changed.data.update(secret.data)
    return Intent.update_of(live, changed)


def _follow(view: ClusterView, volume: PersistentVolume) -> Decision:
    reference, handle = volume.spec.claimRef, deleted.handle_of(volume)
    claim = view.get(claims.CLAIMS, reference.namespace, reference.name)
    if claim is None or claim.message.spec.volumeName != volume.metadata.name:
        return NOTHING
    if not (claims.refers_to(volume, claim.message) and deleted.is_kept(volume)):
        return NOTHING
    if (owner := application_in(claim.message.metadata.labels)) is None:
        return NOTHING
    secrets = (
        each.message for each in view.list(_SECRETS, reference.namespace) if _is_stored(each)
    )
    if (stored := next((each for each in secrets if _owner(each) == owner), None)) is None:
        return NOTHING
    labels = ",".join(map("=".join, sorted(stored.metadata.labels.items())))
    origin = _Origin(
        volume.metadata.name, handle, reference.namespace, stored.metadata.name, labels
    )

    def fill(copy: Secret) -> None:
        copy.metadata.annotations[ORIGIN] = " ".join(origin)
        copy.data.clear()
        copy.data.update(stored.data)

    name = _copy_name(handle, reference.namespace)
    if (live := view.get(_SECRETS, NAMESPACE, name)) is not None:
        return updates.update_object(live, fill)
    fill(new := Secret(type=deleted.VARIABLES_TYPE))
    new.metadata.namespace, new.metadata.name = NAMESPACE, name
    return Decision([WriteAction(Intent(IntentVerb.CREATE, _SECRETS, NAMESPACE, name, new))])


def _expire(view: ClusterView, copy: CacheEntry[Secret], now: float) -> Decision:
    origin, deletion = _origin_of(copy.message), Decision([WriteAction(Intent.deletion_of(copy))])
    volume = view.get(claims.VOLUMES, "", origin.volume)
    is_own = volume is not None and deleted.handle_of(volume.message) == origin.handle
    if volume is not None and is_own and not deleted.is_discarded(volume.message):
        # If it has gone to another namespace, no event names this copy.
        has_left = volume.message.spec.claimRef.namespace != origin.namespace
        return Decision(_mark(copy, "").actions, requeue_at=now + RECHECK_S if has_left else None)
    if deleted_volumes.is_listed(view, origin.handle):
        return Decision(_mark(copy, "").actions, requeue_at=now + RECHECK_S)
    if is_own:
        return deletion
    since = copy.message.metadata.annotations.get(MISSING_SINCE, "")
    if not since.isdecimal():
        return _mark(copy, str(int(now)))
    due_at = int(since) + RECHECK_S
    return deletion if now >= due_at else Decision(requeue_at=due_at)


def _mark(copy: CacheEntry[Secret], missing_since: str) -> Decision:
    def change(secret: Secret) -> None:
        secret.metadata.annotations.pop(MISSING_SINCE, None)
        if missing_since:
            secret.metadata.annotations[MISSING_SINCE] = missing_since

    return updates.update_object(copy, change)


def _copy_name(handle: str, namespace: str) -> str:
    digest = hashlib.sha256(f"{handle} {namespace}".encode()).hexdigest()
    return f"holdfast-volume-variables-{digest[:32]}"


def _origin_of(copy: Secret) -> _Origin:
    return _Origin(*copy.metadata.annotations.get(ORIGIN, "").split(" ")[: len(_Origin._fields)])


def _owner(secret: Secret) -> tuple[str, str] | None:
    return application_in(secret.metadata.labels)


def _is_stored(secret: CacheEntry) -> bool:
    return secret.key.name.endswith(_STORED_SUFFIXES)


def _volume_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    volume = update.entry.message
    if handle := deleted.handle_of(volume):
        yield ReconcileKey("", volume.metadata.name)
        name = _copy_name(handle, (update.old or update.entry).message.spec.claimRef.namespace)
        if view.get(_SECRETS, NAMESPACE, name) is not None:
            yield ReconcileKey(NAMESPACE, name)


def _claim_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is not None and (name := update.new.message.spec.volumeName):
        yield ReconcileKey("", name)


def _secret_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    secret = update.entry
    if secret.key.namespace == NAMESPACE and secret.message.type == deleted.VARIABLES_TYPE:
        yield updates.key_of(secret)
        yield ReconcileKey("", _origin_of(secret.message).volume)
    elif _is_stored(secret):
        for claim in view.list(claims.CLAIMS, secret.key.namespace):
            if name := claim.message.spec.volumeName:
                yield ReconcileKey("", name)


REGISTRATION = ControllerRegistration(create=lambda _: VariablesKeeper(), runs_in_plan=False)
