"""The autoregister controller, which maintains a local APIService for each built-in and CRD API.

It manages the APIServices that have the label `MANAGED`. It never touches an APIService that names
a Service, even one with that label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
from holdfast.api.crd.definitions import CRD_RESOURCE, ESTABLISHED
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import is_true
from holdfast.api.objects.rules.apiservices import RESOURCE, name_of
from holdfast.control import apiservice_status
from holdfast.control.controllers.reconcile import (
    NOTHING,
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

MANAGED = "kube-aggregator.kubernetes.io/automanaged"
_METRICS = ("metrics.k8s.io", "v1beta1")
"""The built-in metrics API, whose APIService steps aside for that of metrics-server."""
_CRD_PRIORITIES = (1000, 100)
"""The group and version priorities of CRDs, as in Kubernetes."""


def default_priorities(group: str, version: str) -> tuple[int, int]:
    """Return the default group priority and version priority of an API."""
    return _built_in_priorities().get((group, version), _CRD_PRIORITIES)


@cache
def _built_in_priorities() -> dict[tuple[str, str], tuple[int, int]]:
    """Return the priorities of the built-in APIs, which follow the order of the table of kinds."""
    groups: dict[str, dict[str, None]] = {}
    for group, version in (*((kind.group, kind.version) for kind in kinds.served()), _METRICS):
        groups.setdefault(group, {})[version] = None
    return {
        (group, version): (18000 - 100 * index, 15 - rank)
        for index, (group, versions) in enumerate(groups.items())
        for rank, version in enumerate(versions)
    }


class AutoRegisterController:
    """Reconciles local APIServices. Each key is the name of one APIService."""

    name = "autoregister"
    interval_s = 0.1

    def __init__(self) -> None:
        self._served = Counter(_built_in_priorities().keys())
        """The number of CRDs that serve each (group, version), plus one if it is built in."""
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: own_key,
            CRD_RESOURCE: self._on_crd_change,
            "namespaces": _on_namespace,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Create, repair or delete the APIService."""
        version, _, group = key.name.partition(".")
        wanted = _desired_api_service(group, version) if self._served[group, version] else None
        entry = view.get(RESOURCE, "", key.name)
        if entry is not None:
            return Decision([WriteAction(intent) for intent in _repair_intents(entry, wanted, now)])
        if wanted is None:
            return NOTHING
        return Decision([WriteAction(Intent(IntentVerb.CREATE, RESOURCE, "", key.name, wanted))])

    def _on_crd_change(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Enqueue the APIServices of the versions that a changed CRD starts or stops serving."""
        before, after = _versions(update.old), _versions(update.new)
        self._served.update(after - before)
        for removed in before - after:
            self._served[removed] -= 1
            if not self._served[removed]:
                del self._served[removed]
        return [
            ReconcileKey("", name_of(*group_version)) for group_version in sorted(before ^ after)
        ]


def _versions(entry: CacheEntry | None) -> set[tuple[str, str]]:
    """Return the (group, version) pairs that an established CRD serves."""
    if entry is None or not is_true(entry.message.status.conditions, ESTABLISHED):
        return set()
    spec = entry.message.spec
    return {(spec.group, version.name) for version in spec.versions if version.served}


def _on_namespace(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Enqueue the built-in APIs when kube-system appears, in case no APIService exists yet."""
    if not update.new or update.new.key.name != "kube-system":
        return ()
    return [ReconcileKey("", name_of(*group_version)) for group_version in _built_in_priorities()]


def _desired_api_service(group: str, version: str) -> APIService:
    """Return the desired local APIService of a group version."""
    api_service = APIService()
    api_service.metadata.name = name_of(group, version)
    api_service.metadata.labels[MANAGED] = (
        "onstart" if (group, version) in _built_in_priorities() else "true"
    )
    if group:
        api_service.spec.group = group
    api_service.spec.version = version
    api_service.spec.groupPriorityMinimum, api_service.spec.versionPriority = default_priorities(
        group, version
    )
    return api_service


def _repair_intents(entry: CacheEntry, desired: APIService | None, now: float) -> Iterator[Intent]:
    """Yield the write request, if any, that brings an existing APIService to `desired`."""
    existing: APIService = entry.message
    if existing.spec.HasField("service") or existing.metadata.HasField("deletionTimestamp"):
        return
    new = copy_of(existing)
    is_ours = existing.metadata.labels.get(MANAGED) in ("onstart", "true")
    if is_ours and desired is None:
        yield Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
    elif is_ours and desired is not None and existing.spec != desired.spec:
        new.spec.CopyFrom(desired.spec)
        yield Intent.update_of(entry, new)
    elif apiservice_status.mark_local(new, now):
        yield Intent.update_of(entry, new, "status")


REGISTRATION = ControllerRegistration(
    create=lambda _: AutoRegisterController(), runs_in_plan=False, order=380
)
"""Registers the controller. It does not run in the simulations of `holdfast plan`."""
