"""The Namespace controller: deletes the contents of a terminating namespace, then finalizes it.

Pods are deleted first, so that the objects they depend on remain until they have stopped.
Everything else follows, at most `WRITES_MAX` objects per decision. When nothing is left, the
controller removes the finalizer "kubernetes" and the registry deletes the namespace. The registry
never deletes a namespace that contains anything. Meanwhile, a condition lists what remains.
Objects of aggregated APIs are deleted by `control/aggregation`, which sets a condition on the
namespace when it is done. This controller waits for that condition.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds import CUSTOM
from holdfast.api.objects import readiness
from holdfast.api.objects.rules.apiservices import RESOURCE as API_SERVICES
from holdfast.control import apiservice_status
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

RESOURCE = "namespaces"
FINALIZER = "kubernetes"
REMAINING, FAILURE = "NamespaceContentRemaining", "NamespaceDeletionContentFailure"
PODS = "pods"


class NamespaceController:
    """Empties terminating namespaces.

    It watches every supported built-in kind (`kind.built`) that is namespaced, and all custom
    resources (`CUSTOM`). `interval_s` batches the many updates from one namespace.
    """

    name = "namespace-controller"
    handles_templates = True
    interval_s = 0.1
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        contents = [kind.resource for kind in kinds.all_kinds() if kind.built and kind.namespaced]
        self._terminating: set[str] = set()
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: self._namespace_changed,
            API_SERVICES: _api_service_changed,
            **dict.fromkeys((*contents, CUSTOM), self._content_changed),
        }

    def _namespace_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.new is not None and update.new.is_deleting:
            self._terminating.add(update.new.key.name)
        else:
            self._terminating.discard(update.entry.key.name)
        return own_key(view, update)

    def _content_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Reconcile a terminating namespace whenever any of its contents change."""
        if self._terminating and (namespace := update.entry.key.namespace) in self._terminating:
            return (ReconcileKey("", namespace),)
        return ()

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in deleting the namespace."""
        entry = view.get(RESOURCE, "", key.name)
        if entry is None or not entry.message.metadata.HasField("deletionTimestamp"):
            return NOTHING
        remaining: dict[str, int] = {}
        to_delete: list[CacheEntry] = []
        for resource in served_kinds.resources(view, namespaced=True):
            entries = view.list(resource, key.name)
            if entries:
                remaining[resource] = len(entries)
            to_delete += [content for content in entries if not content.is_deleting]
        if not remaining:
            has_aggregated_apis = apiservice_status.with_content(view)
            if has_aggregated_apis and not apiservice_status.is_emptied(entry.message):
                return Decision(_update_conditions(entry.message, remaining, now))
            return Decision(_finalize(entry))
        if PODS in remaining:
            to_delete = [content for content in to_delete if content.key.resource == PODS]
        actions = [
            WriteAction(Intent.deletion_of(content)) for content in to_delete[: WRITES_MAX - 1]
        ]
        status_updates = _update_conditions(entry.message, remaining, now)
        requeue_at = now if len(to_delete) >= WRITES_MAX else None
        return Decision([*actions, *status_updates], requeue_at)


def _api_service_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile all terminating namespaces, which may have been waiting for this aggregated API."""
    if update.old is None or not update.old.message.spec.HasField("service"):
        return ()
    return [ReconcileKey("", entry.key.name) for entry in view.list(RESOURCE) if entry.is_deleting]


def _finalize(entry: CacheEntry) -> list[WriteAction]:
    spec = entry.message.spec
    message = core.Namespace(spec=spec)
    message.spec.finalizers[:] = [f for f in spec.finalizers if f != FINALIZER]
    if len(message.spec.finalizers) == len(spec.finalizers):
        return []
    return [WriteAction(Intent.update_of(entry, message, "finalize"))]


def _update_conditions(
    namespace: core.Namespace, remaining: Mapping[str, int], now: float
) -> list[WriteAction]:
    """Return the status write that lists the remaining contents, unless nothing has changed."""
    message = core.Namespace(status=namespace.status)
    parts = ", ".join(f"{resource} has {count} instances" for resource, count in remaining.items())
    changed = readiness.set_condition(
        message.status.conditions,
        REMAINING,
        "True" if remaining else "False",
        now,
        "SomeResourcesRemain" if remaining else "ContentRemoved",
        f"Some resources are remaining: {parts}" if remaining else "",
    )
    default_message = "All content successfully deleted, may be waiting on finalization"
    conditions = message.status.conditions
    changed |= readiness.set_condition(
        conditions, FAILURE, "False", now, "ContentDeleted", default_message
    )
    meta = namespace.metadata
    intent = Intent(IntentVerb.UPDATE, RESOURCE, "", meta.name, message, "status", uid=meta.uid)
    return [WriteAction(intent)] if changed else []


REGISTRATION = ControllerRegistration(
    create=lambda _: NamespaceController(), runs_in_plan=True, order=160
)
