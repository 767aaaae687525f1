"""The input of a health rule: the cluster as one caller may see it, at one time.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, TypeVar

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.kinds.cells import duration
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.tainteviction import DEFAULTS, DefaultTolerations
from holdfast.control.planning import event_history, workloads
from holdfast.control.planning.diagnosis.result import ProblemState
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.planning.diagnosis.rules import HealthRules

Permits = Callable[[str, str, str, str], bool]
"""Returns whether the caller may use a verb on a resource, namespace and name ("" for any)."""

_Data = TypeVar("_Data")
NAMED_MAX = 3
"""The most objects that one sentence names. The rest are only counted."""
GRACE_S = 10.0
"""How long a problem that may heal must last before it counts as a failure."""


def permit_all(_verb: str, _resource: str, _namespace: str, _name: str) -> bool:
    """Allow every request, as for an administrator."""
    return True


class DiagnosisContext:
    """A `ClusterView` that contains only what one caller may read, with the time of the request."""

    def __init__(
        self,
        cluster: ClusterView,
        now: float,
        permits: Permits = permit_all,
        tolerations: DefaultTolerations = DEFAULTS,
    ) -> None:
        self.cluster = cluster
        """The unfiltered view. Use it only for facts that the status and Events of the caller's own
        objects also disclose, such as that a pod's node is not ready or a storage class is missing.
        """
        self.now = now
        """Unix seconds."""
        self.tolerations = tolerations
        """How long the control node leaves pods on a failed node."""
        self.live: Sequence[object] = ()
        """What features know beyond the stored objects, such as request counts. See `find`."""
        self.waited_s = event_history.RECENT_S
        """How long the caller has waited. What happened earlier may be what it has fixed."""
        self.proxies_revision = math.inf
        """The revision up to which all Service proxies have applied the EndpointSlices."""
        self.gateways_revision = math.inf
        """The revision up to which all gateways serve the routes, or 0 if no gateway runs."""
        self.is_brief = False
        """Whether the reader needs only states, so that rules may skip costly notices and hints."""
        self.trusts_starts = False
        """Whether a container that has never restarted is stable as soon as it is ready."""
        self.is_wait = False
        """Whether the reader waits for the object, and should stop if that needs someone's help."""
        self.suspects: dict[tuple[str, str], list[CacheEntry]] | None = None
        """In a survey of the cluster, the pods that may have a problem. Rules look at no others.

        The keys are a namespace and the UID of an owner, or "" for any.
        """
        self._memo: dict[Hashable, Any] = {}
        self._permits = permits
        self._permission_cache: dict[tuple[str, str, str, str], bool] = {}

    @property
    def is_survey(self) -> bool:
        """Whether all objects are examined, so that rules skip what only a wait needs."""
        return self.suspects is not None

    @property
    def rules(self) -> HealthRules:
        """The rules of all kinds, which are loaded at their first use."""
        return load_rules()

    def once(self, compute: Callable[..., _Data], *arguments: Hashable) -> _Data:
        """Return `compute(self, *arguments)`, computed once, so that a reply's cost is linear."""
        key = (compute, *arguments)
        if key not in self._memo:
            self._memo[key] = compute(self, *arguments)
        result: _Data = self._memo[key]
        return result

    def find(self, data_type: type[_Data]) -> _Data | None:
        """Return the live data of this class, or None if this control node has none."""
        return next((data for data in self.live if isinstance(data, data_type)), None)

    def may(self, verb: str, resource: str, namespace: str = "", name: str = "") -> bool:
        """Return whether the caller is authorized for this request."""
        request = (verb, resource, namespace, name)
        if request not in self._permission_cache:
            self._permission_cache[request] = self._permits(*request)
        return self._permission_cache[request]

    def may_read(self, resource: str, namespace: str, name: str) -> bool:
        """Return whether the caller may learn if this object exists, and what it contains."""
        return self.may("list", resource, namespace) or self.may("get", resource, namespace, name)

    def is_missing(self, resource: str, namespace: str, name: str) -> bool:
        """Return whether the object does not exist and the caller may know that."""
        entry = self.cluster.get(resource, namespace, name)
        return entry is None and self.may_read(resource, namespace, name)

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the object if the caller may read it. To test for absence, use `is_missing`."""
        allowed = self.may_read(resource, namespace, name)
        return self.cluster.get(resource, namespace, name) if allowed else None

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the readable objects with this value in an index."""
        return self._readable(resource, self.cluster.by_index(resource, index, value))

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]:
        """Return the readable objects of one namespace, or of all."""
        entries = self.cluster.list(resource, namespace)
        return (
            entries if self.may("list", resource, namespace) else self._readable(resource, entries)
        )

    def _readable(self, resource: str, entries: Sequence[CacheEntry]) -> Sequence[CacheEntry]:
        if self.may("list", resource):
            return entries
        return [entry for entry in entries if self.may("list", resource, entry.key.namespace)]

    def events(self, entry: CacheEntry) -> Sequence[core.Event]:
        """Return the readable Events about an object, newest first."""
        return event_history.events_for(self, entry.message.metadata.uid)

    def recent_warnings(self, entry: CacheEntry) -> dict[str, str]:
        """Return the newest warning message of the last few minutes for each reason."""
        cutoff = self.now - event_history.RECENT_S
        return event_history.by_reason(
            e for e in self.events(entry) if event_history.seen_at(e) >= cutoff
        )

    def object_name(self, entry: CacheEntry) -> str:
        """Return "kind/name" for an object of a built-in or custom kind."""
        resource = entry.key.resource
        if not kinds.is_custom(resource):
            return f"{kinds.by_resource(resource).singular}/{entry.key.name}"
        definition = self.cluster.get(CRD_RESOURCE, "", resource)
        singular = definition.message.spec.names.singular if definition else resource
        return f"{singular}/{entry.key.name}"

    def ago(self, timestamp: float) -> str:
        """Format a past time relative to now, as in "5m ago"."""
        return f"{duration(max(0.0, self.now - timestamp))} ago"

    def has_lasted(self, since: float, duration_s: float = GRACE_S) -> bool:
        """Return whether this much of the wait has passed since a time, in Unix seconds."""
        has_waited = self.waited_s >= min(duration_s, event_history.RECENT_S)
        return has_waited and self.now - since >= duration_s

    def is_leaving(self, pod: core.Pod) -> bool:
        """Return whether a pod is being deleted, and is not overdue."""
        return pod.metadata.deletionTimestamp.seconds + GRACE_S > self.now

    def lasting_after(self, since: float, duration_s: float = GRACE_S) -> ProblemState:
        """Return the state of a problem that is normal for a while."""
        has_lasted = self.has_lasted(since, duration_s)
        return ProblemState.LASTING if has_lasted else ProblemState.IN_PROGRESS

    def failed_after(self, since: float = 0.0, duration_s: float = GRACE_S) -> ProblemState:
        """Return the state of a problem that heals in a moment or not at all."""
        has_lasted = self.has_lasted(since, duration_s)
        return ProblemState.FAILED if has_lasted else ProblemState.IN_PROGRESS

    def suspects_in(self, namespace: str) -> Sequence[CacheEntry]:
        """Return a namespace's pods, readable or not. Healthy ones may be missing."""
        if self.suspects is None:
            return self.cluster.list("pods", namespace)
        return self.suspects.get((namespace, ""), ())

    def suspects_of(self, owner: CacheEntry) -> Sequence[CacheEntry]:
        """Return the pods that an object controls, readable or not. Healthy ones may be missing."""
        if self.suspects is None:
            return self.cluster.by_index("pods", OWNER, owner.message.metadata.uid)
        return self.suspects.get((owner.key.namespace, owner.message.metadata.uid), ())

    def has_terminating_pods(self, namespace: str) -> bool:
        """Return whether pods are about to free their room and their quota."""
        return self.once(_has_terminating_pods, namespace)

    def selected_workloads(
        self, namespace: str, selector: Mapping[str, str]
    ) -> Iterator[CacheEntry]:
        """Yield the top-level workloads whose pods match a selector, which must not be empty."""
        index = self.once(_workloads_by_label, namespace)
        for entry in min((index.get(label, []) for label in selector.items()), key=len):
            if selector.items() <= _pod_labels(entry).items():
                yield entry


def format_names(names: Iterable[str]) -> str:
    """Join the first few names, and add how many more there are."""
    return phrases.join_first(list(names), NAMED_MAX)


def detail_suffix(message: str) -> str:
    """Return ": message" for the end of a sentence, or "" if the message is empty."""
    return f": {message}" if message else ""


def _pod_labels(entry: CacheEntry) -> dict[str, str]:
    return dict(workloads.template_of(entry).metadata.labels)


@cache
def load_rules() -> HealthRules:
    """Return the rules of all kinds. On an event loop, await `preload_rules` first."""
    from holdfast.control.planning.diagnosis import table  # The rules import this module.

    return table.health_rules()


def _has_terminating_pods(context: DiagnosisContext, namespace: str) -> bool:
    pods = context.suspects_in(namespace)
    return any(pod.is_deleting and context.is_leaving(pod.message) for pod in pods)


def _workloads_by_label(
    context: DiagnosisContext, namespace: str
) -> dict[tuple[str, str], list[CacheEntry]]:
    index: dict[tuple[str, str], list[CacheEntry]] = {}
    for resource in workloads.OWNERS:
        for entry in context.cluster.list(resource, namespace):
            if resource in workloads.ROLLING or not entry.owner:
                for label in _pod_labels(entry).items():
                    index.setdefault(label, []).append(entry)
    return index
