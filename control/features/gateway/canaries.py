"""Splits a backend's requests between a workload's canary and its other revisions.

A workload gets the share of a Service's requests that its number of endpoints gives it, as it does
without a canary. The annotation on a ReplicaSet or ControllerRevision then divides that share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import owners
from holdfast.api.objects.rollouts import CANARY_TRAFFIC
from holdfast.api.rpc.v1.gateways_pb2 import EndpointGroup
from holdfast.control.controllers import history

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import ServiceBackend
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView

_REPLICA_SETS = "replicasets.apps"
_WHOLE = 10_000
"""The weight of one endpoint. Percentages have a resolution of 0.01."""
_PERCENT = re.compile(r"[0-9]{1,3}(\.[0-9]{1,20})?")


class _PodRevision(NamedTuple):
    """The fields that the endpoints of one revision have in common."""

    controller: str
    revision: str


def changed_controller(update: CacheUpdate) -> str:
    """Return the pods' controller if an update changes the share of a canary, or else ""."""
    entry = update.entry
    if entry.key.resource not in (_REPLICA_SETS, history.RESOURCE):
        return ""
    if _weight(update.old) == _weight(update.new):
        return ""
    return f"ReplicaSet/{entry.key.name}" if entry.key.resource == _REPLICA_SETS else _owner(entry)


def split(view: ClusterView, backend: ServiceBackend) -> None:
    """Set a backend's groups, if a workload has endpoints of a canary and of another revision."""
    keys = [_PodRevision(item.controller, item.revision) for item in backend.endpoints]
    counts = Counter(keys)
    if len(counts) < 2:
        return
    entries = {key: _revision_entry(view, backend.reference.namespace, key) for key in counts}
    if all(_weight(entry) is None for entry in entries.values()):
        return
    by_workload: dict[str, dict[_PodRevision, CacheEntry | None]] = {}
    for key, entry in entries.items():
        workload = (_owner(entry) if entry else "") or key.controller
        by_workload.setdefault(workload, {})[key] = entry
    groups: dict[str, EndpointGroup] = {}
    group_names: dict[_PodRevision, str] = {}
    for workload, revisions in by_workload.items():
        endpoints = sum(counts[key] for key in revisions)
        if canaries := _canaries(revisions):
            group_names |= dict.fromkeys(revisions, workload)
            rest = _WHOLE
            for key, name, share in canaries:
                weight = min(share, rest)
                rest -= weight
                groups[name] = EndpointGroup(name=name, weight=weight * endpoints, canary=True)
                group_names[key] = name
            groups[workload] = EndpointGroup(name=workload, weight=rest * endpoints)
        else:
            groups.setdefault("", EndpointGroup()).weight += _WHOLE * endpoints
            group_names |= dict.fromkeys(revisions, "")
    if len(groups) > 1:
        backend.groups.extend(sorted(groups.values(), key=lambda group: (group.canary, group.name)))
        indexes = {group.name: index for index, group in enumerate(backend.groups)}
        for endpoint, key in zip(backend.endpoints, keys, strict=True):
            endpoint.group = indexes[group_names[key]]


def _canaries(
    revisions: dict[_PodRevision, CacheEntry | None],
) -> list[tuple[_PodRevision, str, int]]:
    """Return the key, group name and share of each revision that is split off, newest first.

    A canary that a newer one has replaced keeps a share of 0 until its pods are gone. If every
    revision has a share, the one with the largest serves the remaining requests too.
    """
    canaries = [
        (key, f"{_kind(entry)}/{entry.key.name}", weight)
        for key, entry in sorted(revisions.items(), key=lambda p: -p[1].created if p[1] else 0)
        if entry and (weight := _weight(entry)) is not None
    ]
    if len(canaries) == len(revisions):
        canaries.remove(max(canaries, key=lambda canary: canary[2]))
    return canaries


def _revision_entry(view: ClusterView, namespace: str, key: _PodRevision) -> CacheEntry | None:
    kind, _, name = key.controller.partition("/")
    if kind == "ReplicaSet":
        return view.get(_REPLICA_SETS, namespace, name)
    # The label is the revision's hash, or in Kubernetes' StatefulSets its whole name.
    if not key.revision:
        return None
    for candidate in (history.name_of(name, key.revision), key.revision):
        entry = view.get(history.RESOURCE, namespace, candidate)
        if entry is not None and _owner(entry) == key.controller:
            return entry
    return None


def _weight(entry: CacheEntry | None) -> int | None:
    """Return a revision's share in parts of `_WHOLE`, or None if it is not a canary."""
    text = entry.message.metadata.annotations.get(CANARY_TRAFFIC) if entry else None
    if text and _PERCENT.fullmatch(text) and float(text) <= 100:
        return round(float(text) * _WHOLE / 100)
    return None


def _owner(entry: CacheEntry) -> str:
    owner = owners.controller_of(entry.message.metadata)
    return f"{owner.kind}/{owner.name}" if owner else ""


def _kind(entry: CacheEntry) -> str:
    return "ReplicaSet" if entry.key.resource == _REPLICA_SETS else "ControllerRevision"
